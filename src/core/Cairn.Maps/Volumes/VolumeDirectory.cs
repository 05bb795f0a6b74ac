using System.Globalization;
using System.Text;
using Google.Protobuf;

namespace Cairn.Maps.Volumes;

/// <summary>
/// The format of a pool's volume directory, as described in volumes.proto. Clients can write it until the monitors
/// reserve it, so its content is hostile input: a record that fails validation becomes a damaged volume, which can be
/// listed and removed but not opened.
/// </summary>
public static class VolumeDirectory
{
    public const string ObjectName = "volumes";
    public const string VersionKey = "catalog";

    /// <summary>The prefix of the snapshot that undoes a restore.</summary>
    public const string BeforeRestorePrefix = "before-restore-";

    /// <summary>Later than the year 8000, and earlier than the end of <see cref="DateTimeOffset"/>.</summary>
    public const long MaxTimeMs = 200_000_000_000_000;

    public static bool IsDirectory(string ns, string? name) => ns.Length == 0 && name == ObjectName;

    public static string GetRecordKey(string id) => "volume/" + id;

    public static string GetSnapshotKey(string id, ulong snapshot) => $"snapshot/{id}/{FormatSnapshotId(snapshot)}";

    /// <summary>Returns the value of the entry <see cref="VersionKey"/>.</summary>
    public static byte[] EncodeVersion(ulong version) =>
        Encoding.UTF8.GetBytes(version.ToString(CultureInfo.InvariantCulture));

    /// <summary>Returns the omap entries of a volume.</summary>
    public static IEnumerable<KeyValuePair<string, byte[]>> Encode(
        VolumeRecord record,
        IEnumerable<SnapshotRecord> snapshots
    )
    {
        yield return new(record.Trash is null ? GetRecordKey(record.Id) : "trash/" + record.Id, record.ToByteArray());

        foreach (SnapshotRecord snapshot in snapshots)
        {
            yield return new(GetSnapshotKey(record.Id, snapshot.Snapshot), snapshot.ToByteArray());
        }
    }

    /// <summary>
    /// Decodes and validates the volumes in a directory, in order of ID. Entries that belong to no volume are ignored.
    /// </summary>
    public static IReadOnlyList<VolumeState> Decode(long pool, IEnumerable<KeyValuePair<string, byte[]>> entries)
    {
        SortedDictionary<string, VolumeState> volumes = new(StringComparer.Ordinal);
        List<(string Id, SnapshotRecord Record)> snapshots = [];
        foreach ((string key, byte[] value) in entries)
        {
            switch (key.Split('/'))
            {
                case ["volume" or "trash", var id] when VolumeNames.IsValidId(id):
                    volumes[id] = new VolumeState { Pool = pool, Record = DecodeRecord(pool, id, value) };
                    break;
                case ["snapshot", var id, _]
                    when TryParse(SnapshotRecord.Parser, value) is { } snapshot
                        && key == GetSnapshotKey(id, snapshot.Snapshot):
                    snapshots.Add((id, snapshot));
                    break;
            }
        }

        HashSet<(string, string)> names = [];
        foreach ((string id, SnapshotRecord snapshot) in snapshots.OrderByDescending(static s => s.Record.Snapshot))
        {
            snapshot.Name =
                VolumeNames.ValidateSnapshot(snapshot.Name) is null && names.Add((id, snapshot.Name))
                    ? snapshot.Name
                    : "";
            if (volumes.TryGetValue(id, out VolumeState? volume))
            {
                volume.Snapshots.Add(snapshot);
            }
        }

        return [.. volumes.Values];
    }

    /// <summary>Returns the record of a volume about which only the ID is known.</summary>
    public static VolumeRecord CreateDamagedRecord(string id, string damage) =>
        new()
        {
            Id = id,
            Name = "damaged-" + id,
            Size = VolumeNames.BlockBytes,
            ObjectSize = 4 << 20,
            Damage = damage,
        };

    private static VolumeRecord DecodeRecord(long pool, string id, byte[] bytes)
    {
        VolumeRecord? record = TryParse(VolumeRecord.Parser, bytes);
        if ((record is null ? "it cannot be parsed" : Validate(pool, id, record)) is { } error)
        {
            VolumeRecord damaged = CreateDamagedRecord(id, $"its record in the volume directory is corrupt: {error}");
            damaged.Name = record is not null && VolumeNames.Validate(record.Name) is null ? record.Name : damaged.Name;
            return damaged;
        }

        if (record!.PreviousSize > record.Size)
        {
            record.Job ??= new VolumeJob { Kind = VolumeJobKind.Shrink };
        }
        else
        {
            record.PreviousSize = 0;
        }

        return record;
    }

    private static string? Validate(long pool, string id, VolumeRecord record)
    {
        const ulong MaxCounter = 1UL << 60;
        IEnumerable<SizeHistoryEntry> sizes = record.SizeHistory.Append(SizeHistory.GetAtSnapshot(record, 0));
        long[] times =
        [
            record.CreatedUnixMs,
            record.Job?.StartedUnixMs ?? 0,
            record.Trash?.RemovedUnixMs ?? 0,
            record.Mirror?.SynchronizedUnixMs ?? 0,
        ];
        return record.Id != id ? "it has the ID of another volume"
            : VolumeNames.Validate(record.Name) is not null ? "the name is invalid"
            : VolumeNames.ValidateObjectSize(record.ObjectSize) is { } error ? error
            : sizes.Any(static s =>
                s.Size is 0 or > VolumeNames.MaxSize || s.PreviousSize > VolumeNames.MaxSize || s.ParentSize > s.Size
            )
                ? "a size is out of range"
            : times.Any(static t => t is < 0 or > MaxTimeMs) ? "a time is out of range"
            : new[] { record.OperationsPerSecond, record.BytesPerSecond }.Max() > long.MaxValue
            || Math.Max(record.Version, record.ValidFrom) > MaxCounter
                ? "a limit or a version is out of range"
            : record.Parent is { } parent
            && (!VolumeNames.IsValidId(parent.Id) || (parent.Pool, parent.Id) == (pool, id))
                ? "the parent is invalid"
            : record.Job is { } job && !IsValidJob(job) ? "its unfinished operation is invalid"
            : null;
    }

    private static bool IsValidJob(VolumeJob job) =>
        (job.Kind != VolumeJobKind.ImportDiff || VolumeNames.ValidateSize(job.Size) is null)
        && (job.NewSnapshot.Length == 0 || VolumeNames.ValidateSnapshot(job.NewSnapshot) is null);

    private static T? TryParse<T>(MessageParser<T> parser, byte[] bytes)
        where T : class, IMessage<T>
    {
        try
        {
            return parser.WithDiscardUnknownFields(true).ParseFrom(bytes);
        }
        catch (InvalidProtocolBufferException)
        {
            return null;
        }
    }

    private static string FormatSnapshotId(ulong snapshot) => snapshot.ToString("x16", CultureInfo.InvariantCulture);
}
