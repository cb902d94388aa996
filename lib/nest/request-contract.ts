import { MessagePattern } from '@nestjs/microservices';
import type { Observable } from 'rxjs';

import { DeclaredError } from '../core/errors/declared-error.js';
import { listed } from '../core/errors/describe.js';
import { InvalidOptionError } from '../core/errors/options.js';
import { assertKnownOptions } from '../core/options/read-options.js';
import type { StanRequestContract } from '../core/options/request-contracts.js';
import { Expect, isObject } from '../core/options/rules.js';
import { RequestRules } from '../core/payload/request-rules.js';
import type { RequestDefinition, RequestPart } from '../core/payload/request-rules.js';
import type { InputOf, OutputOf } from '../core/payload/schemas.js';
import type { PayloadHandler } from './event-contract.js';
import { getNestPatterns, requestRulesKey } from './metadata/handler-metadata.js';
import { rememberDecorated } from './metadata/replaced-methods.js';
import { isProtocolWord, toRequestSubject } from './requests/request-subject.js';
import type { StanSendOptions } from './requests/send-request.js';
import { getMethod, STAN_TRANSPORT } from './stan-event-pattern.js';

/* eslint-disable @typescript-eslint/no-explicit-any, @typescript-eslint/no-invalid-void-type -- a map of any requests, and `void` for a part without a schema */

/**
 * Declares the request, the reply and the errors of each subject, and validates them in the caller and in the service.
 * @param definitions - for each subject `{ request, reply, errors: { CODE: data } }`: each a schema (zod, valibot, arktype …), a class with
 * class-validator decorators, or `payload<T>()` for a compile-time check only
 * @throws InvalidOptionError (STAN_INVALID_OPTION), owner `defineRequests`, for an invalid definition;
 * InvalidSubjectError (STAN_INVALID_SUBJECT) for an illegal subject or a wildcard
 * @publicApi
 */
export function defineRequests<const Definitions extends Readonly<Record<string, RequestDefinition>>>(
  definitions: Definitions,
): RequestContract<
  {
    [Subject in keyof Definitions]: {
      request: SenderType<Definitions[Subject], 'request'>;
      reply: ReceiverType<Definitions[Subject], 'reply'>;
    };
  },
  {
    [Subject in keyof Definitions]: {
      request: ReceiverType<Definitions[Subject], 'request'>;
      reply: SenderType<Definitions[Subject], 'reply'>;
    };
  },
  { [Subject in keyof Definitions]: ErrorTypes<Definitions[Subject]> }
> {
  const entries = isObject(definitions) ? Object.entries(definitions) : [];
  if (entries.length === 0)
    throw new InvalidOptionError('definitions', 'at least one subject', definitions, { owner: 'defineRequests' });
  return new RequestContract(
    entries.map(([subject, definition]) => new RequestRules(toRequestSubject(subject), definition)),
  );
}

type SenderType<Definition, Part extends RequestPart> = Part extends keyof Definition
  ? InputOf<Definition[Part]>
  : void;

type ReceiverType<Definition, Part extends RequestPart> = Part extends keyof Definition
  ? OutputOf<Definition[Part]>
  : void;

/** By code: the `data` that a handler gives, and the `data` that a caller gets. */
type ErrorTypes<Definition> = Definition extends { readonly errors: infer Errors }
  ? {
      [Code in keyof Errors & (string | number) as `${Code}`]: {
        thrown: InputOf<Errors[Code]>;
        caught: OutputOf<Errors[Code]>;
      };
    }
  : unknown;

type ErrorData<Types, Side extends 'thrown' | 'caught'> = Types[Side & keyof Types];

/** A union that `code` discriminates. */
type CaughtError<Subject extends string, Errors, Code> = Code extends keyof Errors & string
  ? DeclaredError<Subject, Code, ErrorData<Errors[Code], 'caught'>>
  : never;

/**
 * The request, the reply and the errors of each subject, checked at compile time and at run time. Created by {@link defineRequests}.
 * @publicApi
 */
export class RequestContract<
  TSent extends Record<string, any>,
  THandled extends Record<keyof TSent, any>,
  TErrors extends Record<keyof TSent, any> = any,
> implements StanRequestContract<TSent> {
  /** Type only, for {@link SentBy}. */
  declare readonly sent: TSent;
  /** Type only: the `request` that each handler receives, and the `reply` that it returns. */
  declare readonly handled: THandled;
  /** @internal */
  readonly rules: ReadonlyMap<string, RequestRules>;

  /** @internal */
  constructor(rules: readonly RequestRules[]) {
    this.rules = new Map(rules.map((each) => [each.subject, each]));
  }

  /** The subjects of the contract. */
  get subjects(): readonly (keyof TSent & string)[] {
    return [...this.rules.keys()];
  }

  /**
   * Makes a controller's method the handler of a subject of this contract. Its first parameter is the payload or
   * one of its properties. The payload is always valid.
   * It returns the reply, or a promise or an observable of it. Can be destructured.
   * @param transport - selects one of several servers in an app, as for `@StanEventPattern`
   * @throws InvalidOptionError (STAN_INVALID_OPTION) for an unknown subject, or a method that has another pattern
   */
  readonly MessagePattern = <const Subject extends keyof THandled & string>(
    subject: Subject,
    options: RequestHandlerOptions = {},
    transport: symbol = STAN_TRANSPORT,
  ): RequestHandlerDecorator<THandled[Subject]['request'], THandled[Subject]['reply']> => {
    return (target, propertyKey, descriptor) => {
      const owner = `${target.constructor.name}.${String(propertyKey)}`;
      const method = getMethod(descriptor, owner);
      assertKnownOptions([RequestHandlerOptions], options, { owner });
      const extras = { queue: options.queue, [requestRulesKey]: this.getRules(subject, owner) };
      rememberDecorated(target, propertyKey, method);
      if (getNestPatterns(method) !== undefined)
        throw new InvalidOptionError('pattern', 'the only one of its method', subject, {
          owner,
          conflict: `cannot be combined with another pattern, since Nest keeps only one; give "${subject}" a method of its own`,
        });
      MessagePattern(subject, transport, extras)(target, propertyKey, descriptor);
    };
  };

  /**
   * Creates a declared error. Throw it anywhere below the handler of `subject`: it skips the exception filters, and its
   * `data` is validated like a reply. In the handler of another subject it is an internal error. Can be destructured.
   * @throws InvalidOptionError (STAN_INVALID_OPTION) for an unknown subject or code
   */
  readonly error = <Subject extends keyof TSent & string, Code extends keyof TErrors[Subject] & string>(
    subject: Subject,
    code: Code,
    data: ErrorData<TErrors[Subject][Code], 'thrown'>,
  ): DeclaredError<Subject, Code, ErrorData<TErrors[Subject][Code], 'thrown'>> => {
    this.getRules(subject, 'error()').getErrorChecker(code);
    return new DeclaredError(subject, code, data);
  };

  /**
   * Whether `error` is the declared error of `subject` with this code, or without `code` any of them. A client gives such
   * errors only if this contract is in its option `requests`. Can be destructured.
   */
  readonly isError = <
    Subject extends keyof TSent & string,
    Code extends keyof TErrors[Subject] & string = keyof TErrors[Subject] & string,
  >(
    error: unknown,
    subject: Subject,
    code?: Code,
  ): error is CaughtError<Subject, TErrors[Subject], Code> => {
    const rules = this.rules.get(subject);
    return rules !== undefined && rules.declares(error) && (code === undefined || error.code === code);
  };

  /**
   * A contract with only these subjects: the requests that one caller sends.
   * @throws InvalidOptionError (STAN_INVALID_OPTION) for an unknown subject
   */
  pick<Subject extends keyof TSent & string>(
    ...subjects: readonly Subject[]
  ): RequestContract<Pick<TSent, Subject>, Pick<THandled, Subject>, Pick<TErrors, Subject>> {
    return new RequestContract(subjects.map((subject) => this.getRules(subject, 'pick()')));
  }

  private getRules(subject: string, owner: string): RequestRules {
    const rules = this.rules.get(subject);
    if (rules !== undefined) return rules;
    throw new InvalidOptionError('subject', `one of the contract (${listed(this.subjects)})`, subject, { owner });
  }
}

/**
 * The options of a request handler with a contract.
 * @publicApi
 */
export class RequestHandlerOptions {
  /**
   * The queue group; one of its members handles each request.
   * @defaultValue the service name
   */
  @Expect('a name of printable ASCII without spaces', isProtocolWord)
  readonly queue?: string | undefined;
}

/**
 * A decorator that compiles only on methods whose first parameter accepts `Request` or one of its properties, and that
 * return `Reply`.
 * @publicApi
 */
export type RequestHandlerDecorator<Request, Reply> = (
  target: object,
  propertyKey: string | symbol,
  descriptor: {
    value?: PayloadHandler<Request, Reply | Promise<Reply> | Observable<Reply>> | undefined;
  },
) => void;

/**
 * The `request` that callers pass and the `reply` that they get, by subject: the second type argument of `ClientStan`.
 * @publicApi
 */
export type SentBy<Contract> = Contract extends StanRequestContract<infer TSent> ? TSent : never;

/**
 * The reply to a subject; `Untyped` for a client without a contract of requests.
 * @publicApi
 */
export type ReplyOf<TRequests extends Record<string, any>, Subject, Untyped = any> = string extends keyof TRequests
  ? Untyped
  : TRequests[Subject & keyof TRequests]['reply'];

/**
 * The arguments of `send()` and `sendAsync()` after the subject.
 * @publicApi
 */
export type SendArguments<
  TRequests extends Record<string, any>,
  Subject,
  Untyped = any,
> = string extends keyof TRequests
  ? [data?: Untyped, options?: StanSendOptions]
  : undefined extends TRequests[Subject & keyof TRequests]['request']
    ? [data?: TRequests[Subject & keyof TRequests]['request'], options?: StanSendOptions]
    : [data: TRequests[Subject & keyof TRequests]['request'], options?: StanSendOptions];
