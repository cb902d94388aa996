import type { AsyncApiDocument } from '../../asyncapi/create-document.js';
import { decodeUtf8 } from '../../core/util/utf8.js';
import { readDocument } from '../shared/asyncapi-document.js';
import { CommandError } from '../shared/cli-io.js';

/** Validates payloads against an AsyncAPI document. A payload must match one of the messages of its subject. */
export class Contract {
  private constructor(
    private readonly file: string,
    private readonly document: AsyncApiDocument,
    private readonly compile: (schema: object) => (value: unknown) => string | undefined,
  ) {}

  /** @throws AsyncApiError if the file is not an AsyncAPI document */
  static async open(file: string): Promise<Contract> {
    const document = await readDocument(file);
    const { Ajv } = await import('ajv');
    // AsyncAPI adds its own keywords to JSON Schema. Validating formats would need another package.
    const ajv = new Ajv({ strict: false, validateFormats: false, validateSchema: false, allErrors: true });
    const { channels, components } = document;
    ajv.addSchema({ channels, components }, root);
    return new Contract(file, document, (schema) => {
      const validate = ajv.compile(schema);
      return (value) => (validate(value) ? undefined : ajv.errorsText(validate.errors, { dataVar: 'payload' }));
    });
  }

  /**
   * Returns the validator for the payloads of a subject.
   * @throws CommandError if the document does not describe the subject
   */
  for(subject: string): (payload: Buffer) => void {
    const channels: Readonly<Record<string, DescribedChannel>> = this.document.channels;
    const [channelName = '', channel] =
      Object.entries(channels).find(([name, { address }]) => (address ?? name) === subject) ?? [];
    const messages = Object.entries(channel?.messages ?? {}).map(
      ([name, { $ref }]) => $ref ?? `#/channels/${pointerTo(channelName)}/messages/${pointerTo(name)}`,
    );
    if (messages.length === 0) throw new CommandError(`${this.file} does not describe the events of "${subject}"`);
    const check = this.compile({ anyOf: messages.map((message) => ({ $ref: `${root}${message}/payload` })) });
    return (payload) => {
      const problem = check(parsePayload(payload));
      if (problem !== undefined)
        throw new CommandError(`the edited payload does not match ${this.file}: ${problem}; nothing was sent`);
    };
  }
}

/** Other tools may omit a channel's address and inline its messages. */
interface DescribedChannel {
  readonly address?: string | null;
  readonly messages?: Readonly<Record<string, { readonly $ref?: string }>>;
}

const root = 'contract';

function parsePayload(payload: Buffer): unknown {
  try {
    return JSON.parse(decodeUtf8(payload));
  } catch (cause) {
    throw new CommandError('the payload is not JSON, so --contract cannot check it; nothing was sent', {
      cause,
    });
  }
}

function pointerTo(name: string): string {
  return encodeURIComponent(name.replaceAll('~', '~0').replaceAll('/', '~1'));
}
