using System.Text.Json;
using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Pg;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Storage;

namespace Cairn.Osd.Commands;

/// <summary>Dumps a stored PG's info, log and missing set as JSON, using the same terms as the daemon log.</summary>
internal static class PgJsonWriter
{
    /// <summary>
    /// Writes the properties "info", "log" and "missing", or nothing if the collection is not a complete PG.
    /// </summary>
    public static void Write(IObjectCatalog catalog, PgId pg, Utf8JsonWriter json)
    {
        StoredPgDump? stored = StoredPgDump.Read(catalog, pg);
        if (stored is null)
        {
            return;
        }

        WriteInfo(stored, json);
        WriteLog(stored, json);
        WriteMissing(stored, json);
    }

    private static void WriteInfo(StoredPgDump stored, Utf8JsonWriter json)
    {
        json.WriteStartObject("info");
        json.WriteNumber("epoch", stored.StoredEpoch.Value);
        json.WriteString("last_update", stored.Info.LastUpdate.ToString());
        json.WriteString("last_complete", stored.Info.LastComplete.ToString());
        json.WriteString("log_tail", stored.Info.LogTail.ToString());
        json.WriteNumber("last_epoch_started", stored.Info.LastEpochStarted.Value);
        json.WriteString("last_backfill", stored.Info.LastBackfill.ToString());
        json.WriteNumber("objects", stored.Info.ObjectCount);
        json.WriteNumber("bytes", stored.Info.Bytes);
        json.WriteEndObject();
    }

    private static void WriteLog(StoredPgDump stored, Utf8JsonWriter json)
    {
        json.WriteStartArray("log");
        foreach (LogEntry entry in stored.Log)
        {
            json.WriteStartObject();
            json.WriteString("version", entry.Version.ToString());
            json.WriteString("prior_version", entry.PriorVersion.ToString());
            json.WriteString("op", entry.Kind.ToString());
            json.WriteString("object", entry.Object.ToString());
            json.WriteString("request", entry.Request.ToString());
            json.WriteString("status", entry.Status.ToString());
            json.WriteNumber("modified_unix_ms", entry.ModifiedUnixMs);
            json.WriteEndObject();
        }

        json.WriteEndArray();
    }

    private static void WriteMissing(StoredPgDump stored, Utf8JsonWriter json)
    {
        json.WriteStartArray("missing");
        foreach (MissingItem item in stored.Missing)
        {
            json.WriteStartObject();
            json.WriteString("object", item.Object.ToString());
            json.WriteString("need", item.Need.ToString());
            json.WriteString("have", item.Have.ToString());
            json.WriteEndObject();
        }

        json.WriteEndArray();
    }
}
