// `headers URL REQUESTS REPLIES` publishes a CloudEvent in binary mode to REQUESTS with nats.go, then reads the first event
// on REPLIES and prints its headers as one JSON line.
package main

import (
	"encoding/json"
	"log"
	"os"
	"time"

	"github.com/nats-io/nats.go"
)

func check(step string, err error) {
	if err != nil {
		log.Fatalf("%s: %v", step, err)
	}
}

func main() {
	if len(os.Args) != 4 {
		log.Fatal("usage: headers URL REQUESTS REPLIES")
	}
	nc, err := nats.Connect(os.Args[1])
	check("connect", err)
	defer nc.Close()
	js, err := nc.JetStream()
	check("JetStream", err)

	event := nats.NewMsg(os.Args[2])
	event.Data = []byte(`{"id":1}`)
	event.Header.Set("ce-type", "com.shop.placed")
	event.Header.Set("Traceparent", "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01")
	_, err = js.PublishMsg(event, nats.MsgId("go-1"))
	check("publish", err)

	replies, err := js.SubscribeSync(os.Args[3], nats.OrderedConsumer())
	check("subscribe", err)
	reply, err := replies.NextMsg(30 * time.Second)
	check("receive", err)
	check("print", json.NewEncoder(os.Stdout).Encode(map[string]any{"fact": "headers", "value": reply.Header}))
}
