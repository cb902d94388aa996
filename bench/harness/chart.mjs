import { formatNumber } from './report.mjs';

/** Each is a label, the start of a case's name after its first segment, and a baseline. The first such throughput row is shown. */
const headlines = [
  ['Whole service, default options', 'loopback/per-job', 'graphile-worker'],
  ['Whole service, default options', 'loopback/per-job', 'pg-boss'],
  ['Whole service, default options', 'service/loopback/pg-default', 'hand-written service'],
  ['Whole service, fast set-up', 'loopback/fast', 'graphile-worker'],
  ['Whole service, fast set-up', 'loopback/fast', 'pg-boss'],
  ['Whole service with StanBatch', 'loopback/self-batched', 'graphile-worker'],
  ['Exactly once into Postgres with StanBatch', 'postgres/batch', 'raw batching consumer'],
  ['Handler with ValidationPipe', 'handler/pipe', 'other transport'],
  ['Publish 128 B', 'publish/128b', 'raw client'],
  ['Deliver 128 B', 'deliver/128b', 'raw client'],
  ['Publish jobs', 'bullmq/publish', 'BullMQ, `addBulk()`'],
  ['Handle jobs', 'bullmq/handle', 'BullMQ'],
];

/** The colors are distinguishable with color blindness. */
const brokers = [
  { keys: ['jetstream', 'job-queues'], label: 'JetStream', color: '#0072b2' },
  { keys: ['stan'], label: 'NATS Streaming', color: '#e69f00' },
];

const title = 'Throughput of nestjs-stan, as a multiple of each baseline';
const [width, plotLeft, plotRight, plotTop, groupHeight, barHeight] = [800, 310, 730, 76, 46, 15];

/** An SVG bar chart of the headline ratios. The scale is logarithmic, so half and twice as fast are equally long. */
export function formatChart(results) {
  const groups = headlines.map((headline) => findBars(results, headline)).filter(({ bars }) => bars.length > 0);
  const ratios = groups.flatMap(({ bars }) => bars.flatMap(({ min, max }) => [min, max]));
  const low = Math.floor(Math.log2(Math.min(0.5, ...ratios)));
  const high = Math.ceil(Math.log2(Math.max(2, ...ratios)));
  const toX = (ratio) => Math.round(plotLeft + ((Math.log2(ratio) - low) / (high - low)) * (plotRight - plotLeft));
  const plotBottom = plotTop + groups.length * groupHeight;
  const height = plotBottom + 56;

  const legend = brokers.flatMap(({ label, color }, index) => [
    `<rect x="${20 + index * 100}" y="45" width="12" height="12" fill="${color}"/>`,
    `<text x="${38 + index * 100}" y="56">${label}</text>`,
  ]);
  const grid = Array.from({ length: high - low + 1 }, (_, index) => 2 ** (low + index)).flatMap((ratio) => [
    `<path d="M${toX(ratio)} ${plotTop}V${plotBottom}" stroke="${ratio === 1 ? '#1f2328' : '#e4e7eb'}"/>`,
    `<text x="${toX(ratio)}" y="${plotBottom + 17}" text-anchor="middle">${ratio}×</text>`,
  ]);
  const note = 'Medians, on a logarithmic scale. Thin lines show the range of the rounds. Right of 1× is faster.';
  const elements = [
    `<title>${title}</title>`,
    // An own background keeps the chart readable on a dark page.
    `<rect width="${width}" height="${height}" rx="8" fill="#fff"/>`,
    `<text x="20" y="30" font-size="16" font-weight="600">${title}</text>`,
    ...legend,
    ...grid,
    ...groups.flatMap((group, index) => formatGroup(group, plotTop + (index + 0.5) * groupHeight, toX)),
    `<text x="20" y="${height - 14}" font-size="12" fill="#59636e">${note}</text>`,
  ];
  const style = 'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328"';
  const size = `width="${width}" height="${height}" viewBox="0 0 ${width} ${height}"`;
  return `<svg xmlns="http://www.w3.org/2000/svg" role="img" ${size} ${style}>\n  ${elements.join('\n  ')}\n</svg>\n`;
}

/** A case that did not run has no bar. */
function findBars(results, [label, name, baseline]) {
  const bars = brokers.flatMap(({ keys, color }) => {
    const matches = results.filter((result) => keys.some((key) => result.name.startsWith(`${key}/${name}`)));
    const rows = matches.flatMap(({ rows }) => rows);
    const row = rows.find((row) => row.metric === 'perSecond' && row.baseline === baseline);
    const { figure, min = figure, max = figure } = row ?? {};
    return figure === undefined ? [] : { figure, min, max, color };
  });
  return { label, baseline: baseline.replaceAll('`', ''), bars };
}

function formatGroup({ label, baseline, bars }, middle, toX) {
  return [
    `<text x="20" y="${middle - 3}">${label}</text>`,
    `<text x="20" y="${middle + 13}" font-size="12" fill="#59636e">vs. ${baseline}</text>`,
    ...bars.flatMap(({ figure, min, max, color }, index) => {
      const y = middle + (index - (bars.length - 1) / 2) * (barHeight + 2);
      const [from, to] = [toX(Math.min(1, figure)), toX(Math.max(1, figure))];
      return [
        `<rect x="${from}" y="${y - barHeight / 2}" width="${Math.max(2, to - from)}" height="${barHeight}" fill="${color}"/>`,
        `<path d="M${toX(min)} ${y}H${toX(max)}" stroke="#1f2328"/>`,
        `<text x="${toX(Math.max(1, max)) + 7}" y="${y + 4.5}" font-weight="600">${formatNumber(figure)}×</text>`,
      ];
    }),
  ];
}
