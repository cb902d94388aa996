// Resumes a migrated consumer with the official Go client: `main URL STREAM CONSUMER COUNT` receives COUNT
// events, acks them, and prints its observations as JSON lines.
package main

import (
	"context"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func say(fact string, value any) {
	line, err := json.Marshal(map[string]any{"fact": fact, "value": value})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(string(line))
}

func main() {
	if len(os.Args) != 5 {
		log.Fatal("usage: main URL STREAM CONSUMER COUNT")
	}
	url, stream, name := os.Args[1], os.Args[2], os.Args[3]
	count, err := strconv.Atoi(os.Args[4])
	if err != nil {
		log.Fatal(err)
	}
	nc, err := nats.Connect(url)
	if err != nil {
		log.Fatalf("connect: %v", err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		log.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	// The consumer already exists: it must be looked up, not created.
	consumer, err := js.Consumer(ctx, stream, name)
	if err != nil {
		log.Fatalf("consumer: %v", err)
	}
	messages, err := consumer.Messages()
	if err != nil {
		log.Fatal(err)
	}
	defer messages.Stop()
	var sequences []uint64
	var payloads []string
	var redelivered []bool
	for range make([]struct{}, count) {
		message, err := messages.Next()
		if err != nil {
			log.Fatalf("next: %v", err)
		}
		metadata, err := message.Metadata()
		if err != nil {
			log.Fatal(err)
		}
		sequences = append(sequences, metadata.Sequence.Stream)
		payloads = append(payloads, string(message.Data()))
		redelivered = append(redelivered, metadata.NumDelivered > 1)
		if err := message.DoubleAck(ctx); err != nil {
			log.Fatalf("ack: %v", err)
		}
	}
	say("sequences", sequences)
	say("payloads", payloads)
	say("redelivered", redelivered)
}
