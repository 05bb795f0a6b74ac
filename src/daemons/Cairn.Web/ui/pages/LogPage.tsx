import { useEffect, useState } from "preact/hooks";
import type { Api } from "../api/types";
import { useQuery } from "../api/useQuery";
import { Card } from "../components/Card";
import { Loaded } from "../components/Loaded";
import { Page } from "../components/Page";
import { formatTime } from "../format";
import { statusColumn, type Column } from "../table/columns";
import { Table } from "../table/Table";
import { HEALTH_TONES, type Status } from "../tone";

const TYPING_PAUSE_MS = 250;
/** The server returns at most this many records. */
const MAX_RECORDS = 500;

const COLUMNS: Column<Api["LogRecord"]>[] = [
  { title: "Time", value: (record) => formatTime(record.unix_ms) },
  statusColumn("Source", (record) => describeRecord(record).source),
  { title: "Event", value: (record) => describeRecord(record).event },
];

/** Shows the latest records of the cluster log. The server searches the log, because it has many more of them. */
export function LogPage() {
  const [searchText, setSearchText] = useState("");
  const [recordType, setRecordType] = useState("");
  const settledText = useDebounced(searchText);
  const query = useQuery("/api/log", { text: settledText, type: recordType });

  const search = (
    <div class="buttons">
      <input
        type="search"
        placeholder="Search"
        aria-label="Search the log"
        value={searchText}
        onInput={(event) => setSearchText(event.currentTarget.value)}
      />
      <select aria-label="Type" value={recordType} onChange={(event) => setRecordType(event.currentTarget.value)}>
        <option value="">Everything</option>
        <option value="command">Commands</option>
        <option value="health">Health</option>
        <option value="osd">OSDs</option>
      </select>
    </div>
  );

  // The table is outside of Loaded, so that the search field keeps the focus while a new search is loading.
  return (
    <Page title="Log">
      <Card>
        <Table
          name="log"
          rows={query.data ?? []}
          columns={COLUMNS}
          getId={(record) => String(record.number)}
          search={search}
          emptyText={query.data ? "Nothing in the log matches." : ""}
        />
        <Loaded query={query}>
          {(records) =>
            records.length === MAX_RECORDS && (
              <p class="muted">These are the latest {MAX_RECORDS}. Search to find older ones.</p>
            )
          }
        </Loaded>
      </Card>
    </Page>
  );
}

/** Returns the text as it was when the user last paused typing. */
function useDebounced(text: string): string {
  const [settledText, setSettledText] = useState(text);
  useEffect(() => {
    const timer = setTimeout(() => setSettledText(text), TYPING_PAUSE_MS);
    return () => clearTimeout(timer);
  }, [text]);
  return settledText;
}

interface RecordDescription {
  /** The client, OSD or health check that the record is about. */
  source: Status;
  event: string;
}

function describeRecord({ command, osd, health }: Api["LogRecord"]): RecordDescription {
  if (command) {
    return describeCommand(command);
  }
  if (osd) {
    return describeOsdChange(osd);
  }
  if (health) {
    return describeHealthChange(health);
  }
  return { source: { tone: "warn", text: "" }, event: "written by a newer release" };
}

function describeCommand(command: NonNullable<Api["LogRecord"]["command"]>): RecordDescription {
  const via = command.via ? ` (via ${command.via})` : "";
  return { source: { tone: "off", text: command.entity }, event: `${command.command_line}${via}` };
}

function describeOsdChange(osd: NonNullable<Api["LogRecord"]["osd"]>): RecordDescription {
  const isImprovement = osd.change === "up" || osd.change === "in";
  const location = osd.host ? ` on ${osd.host}` : "";
  return {
    source: { tone: isImprovement ? "ok" : "warn", text: `osd.${osd.id}` },
    event: `${osd.change}${location}: ${osd.reason}`,
  };
}

function describeHealthChange(health: NonNullable<Api["LogRecord"]["health"]>): RecordDescription {
  const isCleared = health.severity === "HEALTH_OK";
  return {
    source: { tone: HEALTH_TONES[health.severity], text: health.code },
    event: isCleared ? `cleared: ${health.summary}` : health.summary,
  };
}
