using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>A snapshot, for display.</summary>
/// <param name="Name">The name, or empty if the snapshot is identified only by its number.</param>
/// <param name="Held">The bytes used exclusively by this snapshot, per replica. Null if they were not counted.</param>
/// <param name="Scheduled">Whether the snapshot schedule will remove it.</param>
internal sealed record SnapshotView(
    string Volume, string Name, long Number, long CreatedUnixMs, long Size, long? Held, bool Scheduled, int Clones)
{
    public static SnapshotView From(VolumeSnapshot snapshot, long? held = null) => new(
        $"{snapshot.Volume.Pool}/{snapshot.Volume.Name}",
        snapshot.Name,
        snapshot.Id,
        snapshot.Created.ToUnixTimeMilliseconds(),
        snapshot.Volume.Size,
        held,
        snapshot.IsScheduled,
        snapshot.Clones);

    public string Label => Name.Length > 0 ? Name : $"{Number}";

    /// <summary>Writes a table. The space must have been counted for all of the snapshots or for none.</summary>
    public static void WriteTable(TextWriter output, IReadOnlyList<SnapshotView> snapshots)
    {
        TextTable table = snapshots.Any(static s => s.Held is not null)
            ? new TextTable("SNAPSHOT", "NUMBER", "CREATED", "SIZE", "UNIQUE", "RETENTION").AlignRight(1, 3, 4)
            : new TextTable("SNAPSHOT", "NUMBER", "CREATED", "SIZE", "RETENTION").AlignRight(1, 3);
        foreach (SnapshotView snapshot in snapshots)
        {
            string retention = snapshot.Scheduled ? "scheduled"
                : snapshot.Clones > 0 ? $"used by {snapshot.Clones} clone(s)"
                : "manual";
            string[] unique = snapshot.Held is { } held ? [UnitFormatter.FormatBytes(held)] : [];
            string size = UnitFormatter.FormatBytes(snapshot.Size);
            table.AddRow([snapshot.Label, $"{snapshot.Number}", FormatLocalTime(snapshot.CreatedUnixMs), size, .. unique, retention]);
        }

        table.Write(output);
    }

    public static string FormatLocalTime(long unixMs) =>
        DateTimeOffset.FromUnixTimeMilliseconds(unixMs).ToLocalTime().ToString("yyyy-MM-ddTHH:mm:sszzz", CultureInfo.InvariantCulture);
}

/// <summary>The retention rules of a volume's scheduled snapshots.</summary>
/// <param name="Expired">The number of existing snapshots that new rules do not retain.</param>
internal sealed record SnapshotScheduleView(string Volume, IReadOnlyList<string> Rules, int Expired)
{
    public static SnapshotScheduleView From(VolumeInfo volume, IEnumerable<SnapshotRule> rules, int expired) =>
        new(volume.ToString(), [.. rules.Select(static r => r.ToString())], expired);

    public string Sentence => Rules.Count == 0
        ? $"volume {Volume} has no snapshot schedule"
        : $"snapshot schedule for {Volume}: {string.Join(' ', Rules)}"
            + (Expired > 0 ? $"; the next scheduled run will remove {UnitFormatter.Pluralize(Expired, "existing snapshot")}" : "");
}
