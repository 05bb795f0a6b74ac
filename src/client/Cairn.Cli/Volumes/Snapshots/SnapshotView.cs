using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Client;
using Cairn.Volumes;

namespace Cairn.Cli.Volumes.Snapshots;

/// <summary>A snapshot as commands show it.</summary>
/// <param name="Name">Empty: it is called by its number.</param>
/// <param name="Held">The bytes that only this snapshot holds, in each copy. Null if they were not counted.</param>
/// <param name="Scheduled">The schedule will remove it.</param>
internal sealed record SnapshotView(
    string Volume, string Name, long Number, long CreatedUnixMs, long Size, long? Held, bool Scheduled, int Clones)
{
    public static SnapshotView Of(VolumeSnapshot snapshot, long? held = null) => new(
        $"{snapshot.Volume.Pool}/{snapshot.Volume.Name}",
        snapshot.Name,
        snapshot.Id,
        snapshot.Created.ToUnixTimeMilliseconds(),
        snapshot.Volume.Size,
        held,
        snapshot.IsScheduled,
        snapshot.Clones);

    public string Label => Name.Length > 0 ? Name : $"{Number}";

    public static void WriteTable(TextWriter output, IReadOnlyList<SnapshotView> snapshots)
    {
        TextTable table = new TextTable("SNAPSHOT", "NUMBER", "CREATED", "SIZE", "HELD", "KEPT").Right(1, 3, 4);
        foreach (SnapshotView snapshot in snapshots)
        {
            string kept = snapshot.Scheduled ? "by the schedule"
                : snapshot.Clones > 0 ? $"for {snapshot.Clones} clone(s)"
                : "until it is removed";
            table.Add(
                snapshot.Label,
                $"{snapshot.Number}",
                LocalTime(snapshot.CreatedUnixMs),
                Units.Bytes(snapshot.Size),
                snapshot.Held is { } held ? Units.Bytes(held) : "-",
                kept);
        }

        table.Write(output);
    }

    public static string LocalTime(long unixMs) =>
        DateTimeOffset.FromUnixTimeMilliseconds(unixMs).ToLocalTime().ToString("yyyy-MM-dd HH:mm:ss", CultureInfo.InvariantCulture);
}

/// <summary>The rules by which a volume's snapshots are taken and kept.</summary>
internal sealed record ScheduleView(string Volume, IReadOnlyList<string> Rules)
{
    public static ScheduleView Of(VolumePath volume, IEnumerable<SnapshotRule> rules) =>
        new(volume.ToString(), [.. rules.Select(static r => r.ToString())]);

    public string Sentence => Rules.Count == 0
        ? $"no snapshots of {Volume} are made by themselves"
        : $"snapshots of {Volume} are kept: {string.Join(' ', Rules)}";
}
