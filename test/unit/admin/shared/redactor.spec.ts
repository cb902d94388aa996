// @module-tag slow
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { Redactor } from '../../../../lib/admin/shared/redactor.js';

const redactor = new Redactor(['card_number']);
const redact = (text: string) => redactor.redactPayload(Buffer.from(text)).toString();

describe('Redactor', () => {
  it.each([
    'password',
    'newPassword',
    'API-Key',
    'api_key',
    'x-auth-TOKEN',
    'Set-Cookie',
    'cardNumber',
    'privateKey',
    'passwd',
    'jwt',
  ])('hides the field and the header %s', (name) => {
    expect(redact(`{"${name}":"a","id":1}`)).toBe(`{"${name}":"[redacted]","id":1}`);
    expect(redactor.redactHeaders({ [name]: 'a', id: '1' })).toEqual({ [name]: '[redacted]', id: '1' });
  });

  it.each([
    ['postgres://app:hunter2@db/orders', 'postgres://app:[redacted]@db/orders'],
    ['https://hunter2@host/a@b', 'https://[redacted]@host/a@b'],
    ['https://host:8080/a?id=1&access_token=hunter2&b=2', 'https://host:8080/a?id=1&access_token=[redacted]&b=2'],
    ['https://host/a?X-Amz-Signature=hunter2', 'https://host/a?X-Amz-Signature=[redacted]'],
    ['/cb?token=hunter2&id=1', '/cb?token=[redacted]&id=1'],
    ['/login?next=/cb?token=hunter?key=2', '/login?next=/cb?token=[redacted]'],
    [
      '/in?next=https%3A%2F%2Fa%2F%3Ftoken%3Dhunter2%26b%3D2&c=1',
      '/in?next=https%3A%2F%2Fa%2F%3Ftoken%3D[redacted]%26b%3D2&c=1',
    ],
    ['/a?b=%2Fc%3Fd%3D%252Fe%253Fsig%253Dhunter2', '/a?b=%2Fc%3Fd%3D%252Fe%253Fsig%253D[redacted]'],
    ['/a?b=ftp%3A%2F%2Fann%3Ahunter2%40host&c=100%25%zz', '/a?b=ftp%3A%2F%2Fann%3A[redacted]%40host&c=100%25%zz'],
    ['(host/cb#access_token=hunter),2);', '(host/cb#access_token=[redacted]);'],
    [String.raw`https:\/\/host\/?a=1\u0026key=hunter\/2`, String.raw`https:\/\/host\/?a=1\u0026key=[redacted]`],
  ])('hides the secret in %s, in payloads, headers and errors', (url, shown) => {
    expect(redact(`{"url":"${url}","id":1}`)).toBe(`{"url":"${shown}","id":1}`);
    expect(redactor.redactHeaders({ callback: url })).toEqual({ callback: shown });
    for (const field of ['message', 'finding', 'remedy', 'advice'])
      expect(redactor.redactErrors(field, `POST ${url} failed`)).toBe(`POST ${shown} failed`);
    expect(redactor.redactErrors('warnings', [url])).toEqual([shown]);
  });

  it('keeps the digits and whitespace of everything else', () => {
    expect(redact('{ "id": 9007199254740993, "token" : 12 , "total": 19.90 }')).toBe(
      '{ "id": 9007199254740993, "token" : "[redacted]" , "total": 19.90 }',
    );
  });

  it.each([
    ['an escaped name', String.raw`{"\u0070assword":"hunter2"}`],
    ['a repeated name', '{"token":"hunter2","token":"hunter2"}'],
    ['a byte order mark', '\uFEFF{"token":"hunter2"}'],
    ['a nested value with brackets in its strings', String.raw`{"secret":{"a":["}\"]", "hunter2"]}}`],
    ['deep nesting', `${'['.repeat(50_000)}{"token":"hunter2"}${']'.repeat(50_000)}`],
  ])('hides a secret despite %s', (_, text) => {
    expect(redact(text)).not.toContain('hunter2');
  });

  const texts = [
    ['{"token":"hunter2 \\" hunter2","id":1}', '{"token":"[redacted]","id":1}'],
    ['no user {"secret":{"a":["}","hunter2"]},"id":1}', 'no user {"secret":"[redacted]","id":1}'],
    ['cut off: {"password":"hunter2 and', 'cut off: {"password":"[redacted]"'],
    ["{ id: 1, password: 'hunter2', plan: 'a' }", "{ id: 1, password: '[redacted]', plan: 'a' }"],
    ['client_secret=hunter2&grant_type=a', 'client_secret=[redacted]&grant_type=a'],
    ['user[password]=hunter2&user%5Btoken%5D=hunter2', 'user[password]=[redacted]&user%5Btoken%5D=[redacted]'],
    ['host=db card_number=hunter2 user=a', 'host=db card_number=[redacted] user=a'],
    ['Key (token)=(hunter2) already exists.', 'Key (token)=([redacted]) already exists.'],
    ['Key (token)=(a) hunter2) is not present in table "a".', 'Key (token)=([redacted]) is not present in table "a".'],
    ['Key ("apiToken")=(hunter2) already exists.', 'Key ("apiToken")=([redacted]) already exists.'],
    ['Key (token, "userId")=(hunter2, 1) already exists.', 'Key (token, "userId")=([redacted]) already exists.'],
    ['Key (lower(token::text))=(hunter2) already exists.', 'Key (lower(token::text))=([redacted]) already exists.'],
    ['Authorization: Bearer hunter2\r\nHost: a', 'Authorization: [redacted]\r\nHost: a'],
    ['it failed (Cookie: a=hunter2; b=hunter2); retrying', 'it failed (Cookie: [redacted]); retrying'],
    ['name="password"\r\n\r\nhunter2\r\n--a', 'name="password"\r\n\r\n[redacted]\r\n--a'],
    ['<ws:Password>hunter2</ws:Password><a>1</a>', '<ws:Password>[redacted]</ws:Password><a>1</a>'],
    [
      '[{"name":"Cookie","value":"hunter2"},{"name":"a","value":"b"}]',
      '[{"name":"Cookie","value":"[redacted]"},{"name":"a","value":"b"}]',
    ],
    ['[{"value":"hunter2","key":"Cookie"}]', '[{"value":"[redacted]","key":"Cookie"}]'],
    ["[ { name: 'Cookie', value: 'hunter2' } ]", "[ { name: 'Cookie', value: '[redacted]' } ]"],
    ['[["Cookie","hunter2"],["Host","a"]]', '[["Cookie","[redacted]"],["Host","a"]]'],
    ['["Host","a","Cookie","hunter2"]', '["Host","a","Cookie","[redacted]"]'],
  ];

  it.each(texts)('hides the secret in %j, as a payload, a header or an error, however it is quoted', (text, shown) => {
    const quote = (body: string) => JSON.stringify({ body });
    expect(redact(text)).toBe(shown);
    expect(redact(quote(text))).toBe(quote(shown));
    expect(redactor.redactHeaders({ note: text })).toEqual({ note: shown });
    expect(redactor.redactErrors('message', text)).toBe(shown);
    expect(redactor.redactErrors('message', shown)).toBe(shown);
    if (!text.includes('\r')) expect(redact(quote(quote(quote(text))))).not.toContain('hunter2');
  });

  it.each([
    '{"note":"token","tags":["password"]}',
    '{"token":',
    '{"field":"password","value: too short":true,"a":"b"}',
    'TokenExpiredError: jwt expired\n    at Tokens.verify (/app/token.service.ts:12:5)',
    'nestjs-stan resume password:reset --service tokens',
    'violates "tokens_pkey", Key (id)=(1) already exists.',
  ])('leaves %j, which only mentions a secret name', (text) => {
    expect(redact(text)).toBe(text);
    expect(redactor.redactErrors('message', text)).toBe(text);
  });

  it.each(['token ', '"token"', '"value":"', '\\', 'token=[', 'token: )', ')', ' ', 'token"', '%25'])(
    'redacts a megabyte of %j without quadratic time',
    (part) => expect(redact(`token: a${part.repeat(1e6 / part.length)}x`)).toMatch(/^token: \[redacted\]/),
  );

  it('gives the same result as replacing the fields of the parsed value', async () => {
    const { value } = fc.letrec((tie) => ({
      value: fc.oneof(
        { maxDepth: 4 },
        fc.jsonValue({ maxDepth: 1 }),
        fc.array(tie('value'), { maxLength: 3 }),
        fc.dictionary(fc.constantFrom('id', 'token', 'a"b', 'my_secret'), tie('value')),
      ),
    }));
    await fc.assert(
      fc.property(value, fc.constantFrom(0, 2), (data, indent) => {
        const hide = (name: string, field: unknown) => (/token|secret/i.test(name) ? '[redacted]' : field);
        expect(redact(JSON.stringify(data, undefined, indent))).toBe(JSON.stringify(data, hide, indent));
      }),
    );
  });
});
