// An object as a Kubernetes API server stores it.

function field(number, ...parts) {
  const bytes = Buffer.concat(parts.map((part) => Buffer.from(part)));
  const length =
    bytes.length < 128 ? [bytes.length] : [(bytes.length & 127) | 128, bytes.length >> 7];
  return Buffer.concat([Buffer.of((number << 3) | 2, ...length), bytes]);
}

export function pod(name, image) {
  const label = field(11, field(1, "app"), field(2, "web"));
  const metadata = field(
    1,
    field(1, name),
    field(3, "shop"),
    field(5, "6f1c2a7e-41d3-4c55-9d0b-3b8f5a9e7c10"),
    label,
  );
  const spec = field(
    2,
    field(2, field(1, "web"), field(2, image)),
    field(3, "Always"),
    field(10, "node-2"),
  );
  const object = field(2, metadata, spec, field(3, field(1, "Running")));
  return Buffer.concat([Buffer.from("k8s\0"), field(1, field(1, "v1"), field(2, "Pod")), object]);
}
