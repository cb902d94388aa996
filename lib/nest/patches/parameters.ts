import type { MessageHandler } from '@nestjs/microservices';

/** The declared type of each `@Payload()` parameter of a handler, with the pipes that apply to it. */
export function getPayloadParameters(handler: MessageHandler): readonly PayloadParameter[] {
  return (handler as RecordedHandler)[recordKey]?.payloads ?? [];
}

/** Whether a handler's method is known to get nothing but the payload, so that it cannot reach its context. */
export function takesOnlyPayload(handler: MessageHandler): boolean {
  return (handler as RecordedHandler)[recordKey]?.takesOnlyPayload === true;
}

/** Records the parameters and pipes of each handler while Nest registers them. */
export class ParameterRecorder {
  private latest: ParameterRecord | undefined;

  /** Returns a creator that builds the same calls, and records their parts. */
  wrap(creator: ContextCreator): ContextCreator {
    let parts: CallParts = {};
    // One for all handlers, since Nest's calls keep it in memory.
    const recording = derive(creator, {
      createPipesFn: (pipes, params, ...rest) => {
        Object.assign(parts, { pipes, params });
        return creator.createPipesFn?.(pipes, params, ...rest);
      },
    });
    return derive(creator, {
      create: (...args) => {
        parts = {};
        const call = creator.create.apply(recording, args);
        this.latest = {
          payloads: listPayloads(parts),
          takesOnlyPayload: parts.params?.every(({ type }) => type === payloadType) === true,
        };
        return call;
      },
    });
  }

  /** Stores the latest record on the function that Nest registers. A subclass that wraps this function hides the record. */
  attachTo(handler: MessageHandler): void {
    if (this.latest !== undefined) Object.defineProperty(handler, recordKey, { value: this.latest });
    this.latest = undefined;
  }
}

function listPayloads({ params = [], pipes = [] }: CallParts): PayloadParameter[] {
  return params
    .filter(({ type }) => type === payloadType)
    .map(({ metatype, data, pipes: own }) => ({ metatype, property: data, pipes: [...pipes, ...own] }));
}

/** An object that inherits from `base` and overrides some members; `base` is not changed. */
function derive<Base extends object>(base: Base, members: Partial<Base>): Base {
  return Object.assign(Object.create(base), members) as Base;
}

/** Nest's RpcParamtype.PAYLOAD. */
const payloadType = 3;

const recordKey = Symbol('nestjs-stan.parameterRecord');

type HandlerCall = (data: unknown, context: unknown) => unknown;

interface RecordedHandler {
  readonly [recordKey]?: ParameterRecord;
}

interface ParameterRecord {
  readonly payloads: readonly PayloadParameter[];
  readonly takesOnlyPayload: boolean;
}

interface PayloadParameter {
  readonly metatype: unknown;
  readonly property: unknown;
  readonly pipes: readonly object[];
}

/** The part of RpcContextCreator that is used here. */
export interface ContextCreator {
  readonly create: (...args: unknown[]) => HandlerCall;
  readonly createPipesFn?: (pipes: unknown, params: unknown, ...rest: unknown[]) => unknown;
  readonly interceptorsConsumer?: object;
  readonly pipesConsumer?: object;
  readonly applicationConfig?: { readonly getGlobalPreRequestHooks?: () => readonly unknown[] };
}

/** What Nest builds the call of a handler from. A part is missing if Nest did not build it in the expected way. */
interface CallParts {
  params?: readonly Parameter[];
  /** Global, class and method pipes; a parameter may add its own. */
  pipes?: readonly object[];
}

interface Parameter {
  /** A number for Nest's own decorators, a string for custom ones. */
  readonly type: unknown;
  readonly pipes: readonly object[];
  readonly metatype?: unknown;
  /** The property named in `@Payload('name')`. */
  readonly data?: unknown;
}
