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

    private const ulong MaxVersion = 1UL << 60;
    private const uint DamagedVolumeObjectBytes = 4 << 20;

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
        string recordKey = record.Trash is null ? GetRecordKey(record.Id) : "trash/" + record.Id;
        yield return new(recordKey, record.ToByteArray());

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
        List<SnapshotEntry> snapshots = [];
        foreach ((string key, byte[] value) in entries)
        {
            // A key is volume/ID, trash/ID or snapshot/ID/SNAPSHOT.
            string[] parts = key.Split('/');
            if (parts is ["volume" or "trash", string id] && VolumeNames.IsValidId(id))
            {
                volumes[id] = new VolumeState { Pool = pool, Record = DecodeRecord(pool, id, value) };
            }
            else if (parts is ["snapshot", string volumeId, _])
            {
                SnapshotRecord? snapshot = DecodeSnapshot(key, volumeId, value);
                if (snapshot is not null)
                {
                    snapshots.Add(new SnapshotEntry(volumeId, snapshot));
                }
            }
        }

        AttachSnapshots(volumes, snapshots);
        return [.. volumes.Values];
    }

    /// <summary>Returns the record of a volume about which only the ID is known.</summary>
    public static VolumeRecord CreateDamagedRecord(string id, string damage) =>
        new()
        {
            Id = id,
            Name = "damaged-" + id,
            Size = VolumeNames.BlockBytes,
            ObjectSize = DamagedVolumeObjectBytes,
            Damage = damage,
        };

    /// <summary>
    /// Adds the snapshots to their volumes, newest first. A snapshot loses its name if the name is invalid, or if a
    /// newer snapshot of the same volume has it.
    /// </summary>
    private static void AttachSnapshots(SortedDictionary<string, VolumeState> volumes, List<SnapshotEntry> snapshots)
    {
        HashSet<(string VolumeId, string Name)> usedNames = [];
        IEnumerable<SnapshotEntry> newestFirst = snapshots.OrderByDescending(static s => s.Record.Snapshot);
        foreach ((string volumeId, SnapshotRecord snapshot) in newestFirst)
        {
            bool isValidName = VolumeNames.ValidateSnapshot(snapshot.Name) is null;
            bool isUsedByNewerSnapshot = usedNames.Contains((volumeId, snapshot.Name));
            if (isValidName && !isUsedByNewerSnapshot)
            {
                usedNames.Add((volumeId, snapshot.Name));
            }
            else
            {
                snapshot.Name = "";
            }

            if (volumes.TryGetValue(volumeId, out VolumeState? volume))
            {
                volume.Snapshots.Add(snapshot);
            }
        }
    }

    /// <summary>Decodes a snapshot's record. Returns null if it cannot be parsed or does not match its key.</summary>
    private static SnapshotRecord? DecodeSnapshot(string key, string volumeId, byte[] value)
    {
        SnapshotRecord? snapshot = TryParse(SnapshotRecord.Parser, value);
        bool matchesKey = snapshot is not null && key == GetSnapshotKey(volumeId, snapshot.Snapshot);
        return matchesKey ? snapshot : null;
    }

    /// <summary>Decodes a volume's record. An invalid record is replaced by that of a damaged volume.</summary>
    private static VolumeRecord DecodeRecord(long pool, string id, byte[] bytes)
    {
        VolumeRecord? record = TryParse(VolumeRecord.Parser, bytes);
        if (record is null)
        {
            return ReplaceCorruptRecord(id, "it cannot be parsed");
        }

        string? error = Validate(pool, id, record);
        if (error is not null)
        {
            return ReplaceInvalidRecord(id, record, error);
        }

        // Only a larger previous size means that a shrink is unfinished or was canceled.
        if (record.PreviousSize <= record.Size)
        {
            record.PreviousSize = 0;
        }

        return record;
    }

    /// <summary>Returns the record of a damaged volume, which keeps its name if at least that is valid.</summary>
    private static VolumeRecord ReplaceInvalidRecord(string id, VolumeRecord invalid, string error)
    {
        VolumeRecord damaged = ReplaceCorruptRecord(id, error);
        if (VolumeNames.Validate(invalid.Name) is null)
        {
            damaged.Name = invalid.Name;
        }

        return damaged;
    }

    private static VolumeRecord ReplaceCorruptRecord(string id, string error) =>
        CreateDamagedRecord(id, $"its record in the volume directory is corrupt: {error}");

    /// <summary>Returns the first validation error in a record, or null if it is valid.</summary>
    private static string? Validate(long pool, string id, VolumeRecord record)
    {
        if (record.Id != id)
        {
            return "it has the ID of another volume";
        }

        if (VolumeNames.Validate(record.Name) is not null)
        {
            return "the name is invalid";
        }

        string? objectSizeError = VolumeNames.ValidateObjectSize(record.ObjectSize);
        if (objectSizeError is not null)
        {
            return objectSizeError;
        }

        if (!HasValidSizes(record))
        {
            return "a size is out of range";
        }

        if (!HasValidTimes(record))
        {
            return "a time is out of range";
        }

        bool hasValidLimits = record.OperationsPerSecond <= long.MaxValue && record.BytesPerSecond <= long.MaxValue;
        bool hasValidVersions = record.Version <= MaxVersion && record.ValidFrom <= MaxVersion;
        if (!hasValidLimits || !hasValidVersions)
        {
            return "a limit or a version is out of range";
        }

        if (record.Parent is not null && !IsValidParent(record.Parent, pool, id))
        {
            return "the parent is invalid";
        }

        if (record.Mirror is not null && record.Mirror.GetRules().Any(static rule => rule.ValidationError is not null))
        {
            return "a retention rule is invalid";
        }

        if (record.Job is not null && !IsValidJob(record.Job))
        {
            return "its unfinished operation is invalid";
        }

        return null;
    }

    /// <summary>Whether the volume's earlier sizes and its current ones are all in range.</summary>
    private static bool HasValidSizes(VolumeRecord record)
    {
        // Snapshot 0 stands for the current state of the volume.
        SizeHistoryEntry currentSizes = SizeHistory.GetAtSnapshot(record, snapshot: 0);
        return record.SizeHistory.All(AreValidSizes)
            && AreValidSizes(currentSizes)
            && record.LargestFormerSize <= VolumeNames.MaxSize;
    }

    private static bool AreValidSizes(SizeHistoryEntry sizes) =>
        sizes.Size is > 0 and <= VolumeNames.MaxSize
        && sizes.PreviousSize <= VolumeNames.MaxSize
        && sizes.ParentSize <= sizes.Size;

    private static bool HasValidTimes(VolumeRecord record)
    {
        long[] times =
        [
            record.CreatedUnixMs,
            record.Job?.StartedUnixMs ?? 0,
            record.Trash?.RemovedUnixMs ?? 0,
            record.Mirror?.SynchronizedUnixMs ?? 0,
        ];
        return times.All(static time => time is >= 0 and <= MaxTimeMs);
    }

    private static bool IsValidParent(VolumeParent parent, long childPool, string childId)
    {
        bool isOwnParent = parent.Pool == childPool && parent.Id == childId;
        return VolumeNames.IsValidId(parent.Id) && !isOwnParent;
    }

    private static bool IsValidJob(VolumeJob job)
    {
        if (job.Kind == VolumeJobKind.ImportDiff && VolumeNames.ValidateSize(job.Size) is not null)
        {
            return false;
        }

        return job.NewSnapshot.Length == 0 || VolumeNames.ValidateSnapshot(job.NewSnapshot) is null;
    }

    /// <summary>Parses a message and drops its unknown fields. Returns null if it is malformed.</summary>
    internal static T? TryParse<T>(MessageParser<T> parser, byte[] bytes)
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

    private readonly record struct SnapshotEntry(string VolumeId, SnapshotRecord Record);
}
