import { Act } from "../Action";
import { useQuery, type Api } from "../api";
import { bytes, count, link, time } from "../format";
import { Badge, Card, Loaded, Page } from "../parts";
import { Table } from "../Table";

const describeQuota = ({ max_bytes, max_objects }: Api["S3Quota"]) =>
  [max_bytes !== null && bytes(max_bytes), max_objects !== null && `${count(max_objects)} objects`]
    .filter(Boolean)
    .join(", ") || "–";

/** The form starts with the present limits, because it replaces both. */
const toFields = ({ max_bytes, max_objects }: Api["S3Quota"], isOnly: boolean) =>
  isOnly && { "max-size": `${max_bytes ?? ""}`, "max-objects": `${max_objects ?? ""}` };

export const S3 = ({ path: [bucket, prefix = "", after = ""] }: { path: string[] }) =>
  bucket ? <Objects bucket={bucket} prefix={prefix} after={after} /> : <Accounts />;

const Accounts = () => (
  <Page title="S3">
    <Loaded query={useQuery("/api/s3")}>
      {({ users, buckets }) => (
        <>
          <Card title="Buckets">
            <Table
              name="buckets"
              rows={buckets}
              empty="There are no buckets yet. Users create them with an S3 client."
              columns={[
                ["Bucket", (b) => b.name, (b) => <a href={link("s3", b.name)}>{b.name}</a>],
                ["Owner", (b) => b.owner],
                ["Versioning", (b) => b.versioning],
                ["Quota", (b) => describeQuota(b.quota)],
                ["Objects", (b) => b.objects, (b) => count(b.objects)],
                ["Size", (b) => b.bytes, (b) => bytes(b.bytes)],
              ]}
              actions={(selected) => (
                <Act
                  id="s3-quota-bucket"
                  on={selected.map((b) => ({ bucket: b.name, ...toFields(b.quota, selected.length === 1) }))}
                />
              )}
            />
          </Card>
          <Card title="Users" actions={<Act id="s3-user-create" primary />}>
            <Table
              name="users"
              rows={users}
              empty="There are no users yet."
              columns={[
                ["User", (u) => u.name],
                ["Name", (u) => u.display_name],
                ["Email address", (u) => u.email],
                [
                  "State",
                  (u) => (u.is_suspended ? "suspended" : "active"),
                  (u) => (u.is_suspended ? <Badge tone="warn">suspended</Badge> : <Badge tone="ok">active</Badge>),
                ],
                ["Quota", (u) => describeQuota(u.quota)],
                ["Buckets", (u) => u.buckets],
              ]}
              actions={(selected) => (
                <>
                  <Act
                    id="s3-quota-user"
                    on={selected.map((u) => ({ user: u.name, ...toFields(u.quota, selected.length === 1) }))}
                  />
                  {[
                    "s3-key-create",
                    selected.some((u) => u.is_suspended) ? "s3-user-resume" : "s3-user-suspend",
                    "s3-user-rm",
                  ].map((id) => (
                    <Act id={id} on={selected.map((u) => ({ user: u.name }))} />
                  ))}
                </>
              )}
            />
          </Card>
          <Card title="Access keys">
            <Table
              name="keys"
              rows={users.flatMap((u) => u.access_keys.map((key) => ({ key, user: u.name })))}
              empty="There are no keys."
              columns={[
                ["Access key", (k) => k.key, (k) => <code>{k.key}</code>],
                ["User", (k) => k.user],
              ]}
              actions={(selected) => <Act id="s3-key-rm" on={selected} />}
            />
          </Card>
        </>
      )}
    </Loaded>
  </Page>
);

function Objects({ bucket, prefix, after }: { bucket: string; prefix: string; after: string }) {
  const directories = prefix.split("/").slice(0, -1);
  return (
    <Page title={bucket} parent={["S3", link("s3")]}>
      <Card>
        <nav aria-label="Prefix" class="path">
          <a href={link("s3", bucket)}>{bucket}</a>
          {directories.map((name, i) => (
            <>
              {" "}
              /{" "}
              <a href={link("s3", bucket, `${directories.slice(0, i + 1).join("/")}/`)}>
                <bdi>{name || "(empty)"}</bdi>
              </a>
            </>
          ))}
        </nav>
        <Loaded query={useQuery("/api/objects", { bucket, prefix, after })}>
          {({ objects, is_truncated }) => (
            <>
              <Table
                name="objects"
                rows={objects}
                empty="There are no objects here."
                columns={[
                  [
                    "Name",
                    (o) => o.key.slice(prefix.length),
                    (o) =>
                      o.modified ? (
                        o.key.slice(prefix.length)
                      ) : (
                        <a href={link("s3", bucket, o.key)}>{o.key.slice(prefix.length)}</a>
                      ),
                  ],
                  ["Modified", (o) => (o.modified ? time(o.modified) : "")],
                  ["ETag", (o) => o.etag ?? "", (o) => <code>{o.etag}</code>],
                  ["Size", (o) => o.bytes ?? 0, (o) => o.bytes !== null && bytes(o.bytes)],
                ]}
              />
              {is_truncated && (
                <a href={link("s3", bucket, prefix, objects.at(-1)!.key)}>Show the next 1,000 objects</a>
              )}
            </>
          )}
        </Loaded>
      </Card>
    </Page>
  );
}
