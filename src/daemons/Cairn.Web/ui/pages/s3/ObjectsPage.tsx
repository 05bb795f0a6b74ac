import type { Api } from "../../api/types";
import { useQuery } from "../../api/useQuery";
import { Card } from "../../components/Card";
import { Loaded } from "../../components/Loaded";
import { Page } from "../../components/Page";
import { formatBytes, formatTime } from "../../format";
import { linkTo } from "../../routes";
import { codeColumn, type Column } from "../../table/columns";
import { Table } from "../../table/Table";
import { BucketDetailsCard } from "./BucketAdministration";

/** An object, or a common prefix of objects. A prefix has only a key. */
type Entry = Api["S3ObjectInfo"];

interface Directory {
  bucket: string;
  /** The common start of the keys. It is empty, or ends with a slash. */
  prefix: string;
}

interface ObjectsPageProps extends Directory {
  /** The key after which the listing continues, or nothing for its first part. */
  after: string;
}

/** Lists the objects of a bucket as if their keys were paths in a file system. */
export function ObjectsPage({ bucket, prefix, after }: ObjectsPageProps) {
  const query = useQuery("/api/objects", { bucket, prefix, after });

  function getName(entry: Entry): string {
    return entry.key.slice(prefix.length);
  }

  function renderName(entry: Entry) {
    const isDirectory = !entry.modified;
    return isDirectory ? <a href={linkTo("s3", bucket, entry.key)}>{getName(entry)}</a> : getName(entry);
  }

  const columns: Column<Entry>[] = [
    { title: "Name", value: getName, render: renderName },
    { title: "Modified", value: (entry) => (entry.modified ? formatTime(entry.modified) : "") },
    codeColumn("ETag", (entry) => entry.etag ?? ""),
    {
      title: "Size",
      value: (entry) => entry.bytes ?? 0,
      render: (entry) => entry.bytes !== null && formatBytes(entry.bytes),
    },
  ];

  return (
    <Page title={bucket} parent={{ title: "S3", href: linkTo("s3") }}>
      <Card>
        <Breadcrumbs bucket={bucket} prefix={prefix} />
        <Loaded query={query}>
          {({ objects, is_truncated }) => (
            <>
              <Table name="objects" rows={objects} columns={columns} emptyText="There are no objects here." />
              {is_truncated && (
                <a href={linkTo("s3", bucket, prefix, objects.at(-1)!.key)}>Show the next 1,000 objects</a>
              )}
            </>
          )}
        </Loaded>
      </Card>
      {!prefix && <BucketDetailsCard name={bucket} />}
    </Page>
  );
}

/** Links to the bucket, and to each directory on the way to the prefix. */
function Breadcrumbs({ bucket, prefix }: Directory) {
  const names = prefix.split("/").slice(0, -1);

  function renderDirectory(name: string, index: number) {
    const directoryPrefix = `${names.slice(0, index + 1).join("/")}/`;
    return (
      <>
        {" / "}
        <a href={linkTo("s3", bucket, directoryPrefix)}>
          <bdi>{name || "(empty)"}</bdi>
        </a>
      </>
    );
  }

  return (
    <nav aria-label="Prefix" class="path">
      <a href={linkTo("s3", bucket)}>{bucket}</a>
      {names.map(renderDirectory)}
    </nav>
  );
}
