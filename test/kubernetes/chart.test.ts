import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { endiskCommands } from "../../tools/endisk/command-tree.ts";
import { imageName } from "../../tools/packaging/image.ts";
import { filesUnder } from "../../tools/packaging/program-tree.ts";
import { root } from "../tiers/tiers.ts";
import { kubernetesProgram } from "./control-plane-io.ts";

/** What can be said of the chart without a cluster. */

const chart = join(root, "tools/packaging/chart");
const helm = (...args: string[]) =>
  execFileSync(kubernetesProgram("helm"), args, { encoding: "utf8", stdio: "pipe" });
const bricks = "bricks.folders={/srv/a,/srv/b}";
const outside = "bricks.enabled=false,cluster.api=10.0.0.1:3280,cluster.secretName=mine";
const monitored = "podMonitor.enabled=true,prometheusRule.enabled=true";
const render = (values: string, ...more: string[]) =>
  helm("template", "endisk", chart, "-nendisk", "--set", values, ...more);
const part = (values: string, name: string) => render(values, `-stemplates/${name}.yaml`);
const snapshots = "--api-versions=snapshot.storage.k8s.io/v1";
const groups = "--api-versions=groupsnapshot.storage.k8s.io/v1";

test("the chart passes `helm lint`, and gives the same output twice", () => {
  for (const values of [bricks, outside]) {
    assert.match(helm("lint", "--strict", chart, "--set", values), /0 chart\(s\) failed/);
    assert.equal(render(values, snapshots, groups), render(values, snapshots, groups));
  }
  // `helm template` has no cluster, so a lookup would not show above.
  for (const path of filesUnder(chart)) {
    assert.doesNotMatch(readFileSync(join(chart, path), "utf8"), /\{\{[^}]*\b(?:lookup|now)\b/);
  }
});

test("the chart runs this version's image, with options that the commands have", () => {
  const text = render(bricks);
  assert.equal(text.split(`image: "${imageName}"`).length - 1, 5);
  const brick = endiskCommands().commands.find((command) => command.name() === "brick")!;
  const all = `${bricks},bricks.capacity=1TiB,bricks.memory=1GiB,bricks.masterKeySecret=key`;
  for (const [, name] of render(all).matchAll(/ENDISK_BRICK_(\w+)/g)) {
    const long = `--${name!.toLowerCase().replaceAll("_", "-")}`;
    assert.ok(
      brick.options.some((option) => option.long === long),
      long,
    );
  }
});

test("each folder's brick has its own ports, and /ready gates only its start", () => {
  const text = part(bricks, "bricks");
  const ports = [...text.matchAll(/NODE_ADDRESS\)\]:(\d+)/g)].map(([, port]) => Number(port));
  assert.deepEqual(ports, [3320, 3260, 3280, 3321, 3261, 3281]);
  assert.equal(text.match(/startupProbe:\s+httpGet: \{ path: \/ready/g)?.length, 2);
  assert.doesNotMatch(text, /readinessProbe/);
  assert.equal(text.match(/livenessProbe:\s+httpGet: \{ path: \/alive/g)?.length, 2);
});

test("with a cluster outside there are no bricks, and the controller has the given Secret", () => {
  const text = render(outside);
  assert.doesNotMatch(text, /endisk-brick|secrets/);
  assert.match(text, /"--api=10\.0\.0\.1:3280"[\s\S]*secretName: "mine"/);
});

test("the node plugin has no Secret and no token, and follows the kubelet's folder", () => {
  const text = part(`${bricks},kubeletDir=/k`, "node");
  assert.match(text, /automountServiceAccountToken: false/);
  assert.doesNotMatch(text, /secret|\/var\/lib\/kubelet/i);
});

test("the node plugin trims daily, unless the values say otherwise", () => {
  assert.match(part(bricks, "node"), /\n +- --trim-every=1d\n/);
  const withPeriod = (period: string) => part(`${bricks},node.trimEvery=${period}`, "node");
  for (const period of ["off", "false"]) assert.match(withPeriod(period), /--trim-every=off\n/);
  assert.throws(() => withPeriod("daily"), /node\/trimEvery/);
});

test("snapshots and group snapshots follow their CRDs, unless the values decide", () => {
  const found = (...apis: string[]) =>
    ["csi-snapshotter", "VolumeSnapshotClass", "CSIVolumeGroupSnapshot", "GroupSnapshotClass"].map(
      (word) => render(bricks, ...apis).includes(word),
    );
  assert.deepEqual(found(), [false, false, false, false]);
  assert.deepEqual(found(snapshots), [true, true, false, false]);
  assert.deepEqual(found(snapshots, groups), [true, true, true, true]);
  const set = (value: string) => `--set=sidecars.snapshotter.${value}`;
  assert.deepEqual(found(set("enabled=true")), [true, true, false, false]);
  assert.deepEqual(found(set("enabled=true"), set("groups=true")), [true, true, true, true]);
  assert.deepEqual(found(snapshots, groups, set("enabled=false")), [false, false, false, false]);
});

test("Prometheus scrapes every brick of the largest group, and gets all alert rules", () => {
  const large = "bricks.groups[0].name=large,bricks.groups[0].folders={/a,/b,/c}";
  const text = part(`${bricks},${large},${monitored},podMonitor.labels.team=ops`, "monitoring");
  assert.deepEqual(text.match(/(?<=port: )api-\d/g), ["api-1", "api-2", "api-3"]);
  assert.match(text, /team: ops/);
  const alertsIn = (rules: string) => rules.match(/alert: \w+|summary: .*/g);
  assert.deepEqual(alertsIn(text), alertsIn(readFileSync(join(chart, "alerts.yml"), "utf8")));
});

test("all objects get the common labels, and all pods theirs, but no selector changes", () => {
  const labels = "commonLabels.all=one,podLabels.pod=two,podAnnotations.note=three";
  const ingress = "ingress.enabled=true,ingress.host=end.example.org";
  const text = render(`${bricks},${monitored},${ingress},${labels}`, snapshots, groups);
  for (const object of text.split(/^---$/m).slice(1)) {
    assert.match(object, /^ {4}all: one$/m);
    if (object.includes("containers:")) assert.match(object, /pod: two[\s\S]*note: three/);
  }
  assert.doesNotMatch(text, /matchLabels:\n(?:.*: .*\n)* *(?:all|pod):/);
});

test("a sidecar gets its further arguments, and only failover may delete others' pods", () => {
  assert.match(render(`${bricks},sidecars.resizer.extraArgs={--v=4}`), /error=false"\s+- "--v=4"/);
  assert.doesNotMatch(part(bricks, "controller-access"), /pods/);
  assert.match(part(`${bricks},failover.enabled=true`, "controller-access"), /pods/);
});

test("a StorageClass gets its parameters as text", () => {
  const parameters = { iops: 2_000_000, encrypt: true, code: "4+2" };
  const classes = `--set-json=storageClasses=${JSON.stringify([{ name: "a", parameters }])}`;
  assert.match(render(bricks, classes), /code: "4\+2"\s+encrypt: "true"\s+iops: "2000000"/);
});

test("an image's tag cannot add fields to a container", () => {
  const tag = JSON.stringify('1"\ncommand: [sh]\nworkingDir: "/');
  assert.doesNotMatch(render(bricks, `--set-json=image.tag=${tag}`), /^ *command: \[sh/m);
});

test("wrong values are refused by name", () => {
  const wrong: [string, RegExp][] = [
    ["bricks.memory=1GiB", /bricks\.folders is empty/],
    ["bricks.folders={disk1}", /bricks\/folders\/0/],
    ["bricks.folders={/a,/a}", /bricks\/folders/],
    ["bricks.folders={/a,/a/b}", /\/a\/b lies inside \/a/],
    ["bricks.folders={/var/lib}", /\/var\/lib\/endisk lies inside \/var\/lib/],
    [`${bricks},bricks.folder=/a`, /'folder' not allowed/],
    [`${bricks},bricks.memory=2gigs`, /bricks\/memory/],
    [`${bricks},bricks.memory=1Mi`, /memory 1Mi is too small/],
    [`${bricks},storageClasses[0].name=a,storageClasses[0].parameters.copies=9`, /copies/],
    [`${bricks},bricks.ports.api=3261`, /port 3261 is used twice/],
    [`${bricks},cluster.api=a:1`, /set bricks\.enabled=false/],
    ["bricks.groups[0].name=a", /a has no folders/],
    ["bricks.groups[0].name=a,bricks.groups[0].witness=true", /bricks\.folders is empty/],
    [`${bricks},bricks.groups[0].name=A_b`, /groups\/0\/name/],
    [`${bricks},bricks.groups[0].name=a,bricks.groups[1].name=a`, /the name a is taken/],
    [`${bricks},bricks.groups[0].name=a,bricks.groups[0].folders={/a,/a/b}`, /lies inside/],
    [`${bricks},bricks.subnets.peer=10.1.0.0`, /subnets\/peer/],
    [`${bricks},bricks.tolerations[0].operator=Exists`, /guard return to a drained node/],
    [`${bricks},ingress.enabled=true`, /ingress\.host is empty/],
    [`${bricks},failover.after=60`, /failover\/after/],
    [`${bricks},commonLabels.team=a b`, /commonLabels\/team/],
    [`${bricks},sidecars.snapshotter.enabled=yes`, /snapshotter\/enabled/],
    [`${outside},${monitored}`, /for the chart's own bricks/],
    ["bricks.enabled=false", /cluster\.secretName must name/],
    [`${bricks},storageClasses[0].name=a,storageClasses[0].parameters.encrpyt=true`, /encrpyt/],
  ];
  for (const [values, message] of wrong) {
    const isSaid = ({ stderr }: { stderr: string }) => message.test(stderr);
    assert.throws(() => render(values), isSaid, values);
  }
});
