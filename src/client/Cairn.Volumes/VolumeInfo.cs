using System.Globalization;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps.Volumes;

namespace Cairn.Volumes;

/// <summary>The metadata of a volume.</summary>
public sealed record VolumeInfo
{
    /// <summary>This is the maximum for the serial number of a virtio disk.</summary>
    private const int SerialLength = 20;

    /// <summary>
    /// The volume ID, 32 hexadecimal digits. It changes when the volume is moved, but not when it is renamed.
    /// </summary>
    public required string Id { get; init; }

    /// <summary>The ID with which the volume was created. It never changes.</summary>
    public string OriginalId => Identity.Id;

    /// <summary>
    /// The first 20 digits of <see cref="OriginalId"/>. They tie a virtual machine's disk to this volume, whose name may
    /// be reused. A snapshot has the serial of its volume.
    /// </summary>
    public string Serial => OriginalId[..SerialLength];

    /// <summary>The volume's name, which is unique within the pool.</summary>
    public required string Name { get; init; }

    /// <summary>The pool name.</summary>
    public required string Pool { get; init; }

    /// <summary>The pool ID.</summary>
    public long PoolId { get; init; }

    /// <summary>The size in bytes.</summary>
    public required long Size { get; init; }

    /// <summary>The size in bytes of each object that stores a part of the volume.</summary>
    public required int ObjectSize { get; init; }

    /// <summary>The creation time, by the monitors' clock.</summary>
    public DateTimeOffset Created { get; init; }

    /// <summary>The volume's I/O rate limits.</summary>
    public VolumeLimits Limits { get; init; } = VolumeLimits.None;

    /// <summary>Whether a second writer is refused, instead of taking over the exclusive lock.</summary>
    public bool HasStrictLock { get; init; }

    /// <summary>The labels that applications have attached to the volume.</summary>
    public IReadOnlyDictionary<string, string> Labels { get; init; } = new Dictionary<string, string>();

    /// <summary>
    /// The operation that has been started on the volume and has not finished. It may have been interrupted.
    /// </summary>
    public VolumeOperation Operation { get; init; }

    /// <summary>
    /// The name of the snapshot that this describes, or its ID if it has no name. Empty for the live volume.
    /// </summary>
    public string Snapshot { get; init; } = "";

    /// <summary>The ID of the snapshot that this describes, or 0 for the live volume.</summary>
    public long SnapshotId { get; init; }

    /// <summary>
    /// Whether the volume, or one of its snapshots, still depends on the snapshot that it was cloned from.
    /// </summary>
    public bool IsClone { get; init; }

    /// <summary>
    /// The number of ancestors that the current content reads from, which is 0 once a clone has been flattened. Not set
    /// in <see cref="Volume.Info"/>.
    /// </summary>
    public int CloneDepth { get; init; }

    /// <summary>
    /// The parent snapshot, such as "vms/base@golden", or an empty string. Not set in <see cref="Volume.Info"/>.
    /// </summary>
    public string Origin { get; init; } = "";

    /// <summary>Why the volume cannot be read, or an empty string.</summary>
    public string Damage { get; init; } = "";

    /// <summary>
    /// Whether a loss of data that has not been acknowledged can have affected the volume or its snapshots. Not set in
    /// <see cref="Volume.Info"/>.
    /// </summary>
    public bool MayHaveLostData { get; init; }

    /// <summary>
    /// The processes that have the volume or one of its snapshots open. Not set in <see cref="Volume.Info"/>.
    /// </summary>
    public IReadOnlyList<VolumeUser> Users { get; init; } = [];

    /// <summary>The hosts that the volume is published to. Not set in <see cref="Volume.Info"/>.</summary>
    public IReadOnlyList<VolumePublication> Publications { get; init; } = [];

    /// <summary>See <see cref="VolumeProvisioning.SetFormattingAsync"/>.</summary>
    public bool IsFormatting { get; init; }

    /// <summary>
    /// Why a client's I/O on the volume is blocked, or an empty string. Not set in <see cref="Volume.Info"/>.
    /// </summary>
    public string WaitReason { get; init; } = "";

    /// <summary>The volume's role, if it is one of the two copies of a mirrored volume.</summary>
    public MirrorRole MirrorRole { get; init; }

    /// <summary>
    /// The name of the mirror, or an empty string if the volume is not mirrored or the other cluster synchronizes it.
    /// </summary>
    public string MirrorName { get; init; } = "";

    /// <summary>
    /// For the copy that another cluster synchronizes: the POOL/NAME that the volume had there when it last sent its
    /// changes. Otherwise an empty string.
    /// </summary>
    public string MirrorSource { get; init; } = "";

    /// <summary>When the last snapshot that it received from its other copy was taken, or null.</summary>
    public DateTimeOffset? Synchronized { get; init; }

    /// <summary>
    /// The pool and the ID with which the volume was created. The monitors find it by them after any move.
    /// </summary>
    internal (long Pool, string Id) Identity => FirstLocation ?? (PoolId, Id);

    /// <summary>
    /// The offset beyond which the volume has no objects. It exceeds the size only while a shrink is unfinished.
    /// </summary>
    internal long DataEnd { get; init; }

    /// <summary>Whether this is a snapshot that may have lost data since it was created.</summary>
    internal bool IsOlderThanLoss { get; init; }

    /// <summary>The pool and the ID with which the volume was created, or null if it has never been moved.</summary>
    private (long Pool, string Id)? FirstLocation { get; init; }

    /// <summary>The properties that are compared by value, as one tuple.</summary>
    private object Scalars =>
        (
            Id,
            Name,
            Pool,
            PoolId,
            Size,
            ObjectSize,
            Created,
            Limits,
            HasStrictLock,
            Operation,
            Snapshot,
            SnapshotId,
            IsClone,
            CloneDepth,
            Origin,
            Damage,
            MayHaveLostData,
            WaitReason,
            DataEnd,
            IsOlderThanLoss,
            IsFormatting,
            MirrorRole,
            MirrorName,
            MirrorSource,
            Synchronized
        );

    /// <summary>Compares all properties, and the labels and users by their contents.</summary>
    public bool Equals(VolumeInfo? other) =>
        other is not null
        && Scalars.Equals(other.Scalars)
        && Users.SequenceEqual(other.Users)
        && Publications.SequenceEqual(other.Publications)
        && Labels.Count == other.Labels.Count
        && Labels.All(l => other.Labels.GetValueOrDefault(l.Key) == l.Value);

    /// <inheritdoc/>
    public override int GetHashCode() => HashCode.Combine(PoolId, Id, SnapshotId);

    /// <summary>Whether a text has the form of a <see cref="Serial"/>: 20 lowercase hexadecimal digits.</summary>
    public static bool IsSerial(string? text) => text?.Length == SerialLength && text.All(char.IsAsciiHexDigitLower);

    /// <summary>Returns POOL/VOLUME, followed by @SNAPSHOT for a snapshot.</summary>
    public override string ToString() => Snapshot.Length == 0 ? $"{Pool}/{Name}" : $"{Pool}/{Name}@{Snapshot}";

    /// <summary>Describes a volume, or one of its snapshots, from its record in the catalog.</summary>
    /// <param name="snapshot">The snapshot to describe, or 0.</param>
    /// <param name="snapshotName">Its name, or an empty string.</param>
    internal static VolumeInfo From(PoolContext pool, VolumeRecord record, ulong snapshot = 0, string snapshotName = "")
    {
        // During an unfinished shrink, PreviousSize is the old size, up to which objects may still exist.
        SizeHistoryEntry sizes = SizeHistory.GetAtSnapshot(record, snapshot);
        long synchronizedMs = record.Mirror?.SynchronizedUnixMs ?? 0;
        VolumeMirrorSource? source = record.Mirror?.Source;

        // Former lists where the volume was before each move, oldest first.
        bool hasBeenMoved = record.Former.Count > 0;
        return new VolumeInfo
        {
            Id = record.Id,
            Name = record.Name,
            Pool = pool.PoolName,
            PoolId = pool.PoolId,
            Size = (long)sizes.Size,
            DataEnd = (long)Math.Max(sizes.Size, sizes.PreviousSize),
            IsOlderThanLoss = snapshot != 0 && record.MayHaveLostDataSince(snapshot),
            ObjectSize = (int)record.ObjectSize,
            Created = Timestamp.FromUnixMs(record.CreatedUnixMs),
            Limits = new VolumeLimits((long)record.OperationsPerSecond, (long)record.BytesPerSecond),
            HasStrictLock = record.StrictLock,
            Labels = record.Labels.DistinctBy(static l => l.Name).ToDictionary(static l => l.Name, static l => l.Value),
            Operation = snapshot == 0 ? GetOperation(record) : VolumeOperation.None,
            Snapshot = GetSnapshotLabel(snapshot, snapshotName),
            SnapshotId = (long)snapshot,
            IsClone = record.Parent is not null,
            Damage = record.Damage,
            IsFormatting = record.Formatting,
            FirstLocation = hasBeenMoved ? (record.Former[0].Pool, record.Former[0].Id) : null,
            MirrorRole = (MirrorRole)(record.Mirror?.Role ?? 0),
            MirrorName = record.Mirror?.Target ?? "",
            MirrorSource = source is null ? "" : $"{source.Pool}/{source.Name}",
            Synchronized = synchronizedMs > 0 ? Timestamp.FromUnixMs(synchronizedMs) : null,
        };
    }

    /// <summary>Returns the kind of the volume's unfinished job. The two enumerations have the same values.</summary>
    private static VolumeOperation GetOperation(VolumeRecord record) => (VolumeOperation)(record.Job?.Kind ?? 0);

    internal static VolumeInfo From(PoolContext pool, VolumeDescription volume)
    {
        return From(pool, volume.Record) with
        {
            Origin = volume.Origin,
            CloneDepth = FlattenPolicy.GetDepth(volume.Record, snapshot: 0, volume.Ancestors),
            Damage = volume.Damage,
            MayHaveLostData = volume.MayHaveLostData,
            WaitReason = volume.WaitReason,
            Publications = [.. volume.Publications.Select(ToPublication)],
            Users = [.. volume.Attachments.Select(ToUser)],
        };
    }

    private static string GetSnapshotLabel(ulong snapshot, string name)
    {
        bool isUnnamedSnapshot = snapshot != 0 && name.Length == 0;
        return isUnnamedSnapshot ? snapshot.ToString(CultureInfo.InvariantCulture) : name;
    }

    private static VolumePublication ToPublication(Maps.Wire.Publication publication) =>
        new(publication.Entity, publication.ReadOnly, publication.Shared)
        {
            ExcludesWriters = publication.ExcludesWriters,
        };

    private static VolumeUser ToUser(Attachment attachment) =>
        new(
            attachment.Entity,
            attachment.Client.Host,
            attachment.Client.Process,
            Timestamp.FromUnixMs(attachment.SinceUnixMs),
            (long)attachment.Snapshot,
            attachment.Writable,
            attachment.IsWriter,
            attachment.RunsJob
        )
        {
            Guest = attachment.IsDevice ? "block device" : attachment.Guest?.Name ?? "",
            IsFenced = attachment.Fenced,
            IsIncoming = attachment.IsIncoming,
        };
}

/// <summary>
/// An operation on a volume's data that takes several steps. The cluster completes an interrupted one,
/// unless it needs the input of an import.
/// </summary>
public enum VolumeOperation
{
    /// <summary>No operation is in progress.</summary>
    None,

    /// <summary>An image is being imported. The volume cannot be opened, and removing it skips the trash.</summary>
    Import,

    /// <summary>A diff is being applied. The volume cannot be opened, but its snapshots can.</summary>
    ImportDiff,

    /// <summary>The volume is being restored to a snapshot. It cannot be opened, but its snapshots can.</summary>
    Restore,

    /// <summary>The data beyond the new end is being removed. The volume can be used, but cannot grow.</summary>
    Shrink,

    /// <summary>The parent's data is being copied. The volume can be used.</summary>
    Flatten,
}

/// <summary>A process that has a volume open. If the process dies, its entry expires within a minute.</summary>
/// <param name="Entity">Its entity name, such as "client.host1".</param>
/// <param name="Host">The host name that the process reported.</param>
/// <param name="Process">Its name and process ID.</param>
/// <param name="Since">When it opened the volume, by the monitors' clock.</param>
/// <param name="SnapshotId">The snapshot that it has open, or 0 for the live volume.</param>
/// <param name="IsWritable">Whether it opened the volume for writing.</param>
/// <param name="OwnsLock">Whether it owns the exclusive lock, which the first write acquires.</param>
/// <param name="RunsOperation">Whether it is running the volume's <see cref="VolumeInfo.Operation"/>.</param>
public sealed record VolumeUser(
    string Entity,
    string Host,
    string Process,
    DateTimeOffset Since,
    long SnapshotId,
    bool IsWritable,
    bool OwnsLock,
    bool RunsOperation
)
{
    /// <summary>Describes the NBD client or block device that the process serves. Empty if there is none.</summary>
    public string Guest { get; init; } = "";

    /// <summary>Whether it has lost the exclusive lock, and must open the volume again before it can write.</summary>
    public bool IsFenced { get; init; }

    /// <summary>Whether it is the destination of a live migration, to which the lock will be handed over.</summary>
    public bool IsIncoming { get; init; }
}

/// <summary>A volume's I/O rate limits, for reads and writes combined. A value of 0 means no limit.</summary>
/// <param name="OperationsPerSecond">The maximum number of operations per second, regardless of their size.</param>
/// <param name="BytesPerSecond">The maximum number of bytes read or written per second.</param>
public sealed record VolumeLimits(long OperationsPerSecond, long BytesPerSecond)
{
    /// <summary>No limits.</summary>
    public static VolumeLimits None { get; } = new(0, 0);

    /// <summary>Combines these limits with those by which a move slows down the volume's clients.</summary>
    internal VolumeLimits Restrict(VolumeMovePace? pace)
    {
        if (pace is null)
        {
            return this;
        }

        long operations = GetStricter(OperationsPerSecond, (long)pace.OperationsPerSecond);
        long bytes = GetStricter(BytesPerSecond, (long)pace.BytesPerSecond);
        return new VolumeLimits(operations, bytes);
    }

    /// <summary>Returns the stricter of two limits, where 0 means no limit.</summary>
    private static long GetStricter(long first, long second)
    {
        bool areBothSet = first != 0 && second != 0;
        return areBothSet ? Math.Min(first, second) : Math.Max(first, second);
    }
}

/// <summary>Changes to the settings of a volume. A property that is null stays as it is.</summary>
public sealed record VolumeSettings
{
    /// <summary>See <see cref="VolumeLimits.OperationsPerSecond"/>.</summary>
    public long? OperationsPerSecond { get; init; }

    /// <summary>See <see cref="VolumeLimits.BytesPerSecond"/>.</summary>
    public long? BytesPerSecond { get; init; }

    /// <summary>See <see cref="VolumeInfo.HasStrictLock"/>.</summary>
    public bool? HasStrictLock { get; init; }

    /// <summary>The labels to set, up to 32 for a volume. An empty value removes a label.</summary>
    public IReadOnlyDictionary<string, string>? Labels { get; init; }

    /// <summary>Returns an update that contains only the settings that are not null.</summary>
    internal VolumeUpdate ToWire()
    {
        VolumeUpdate update = new();
        if (Labels is not null)
        {
            foreach ((string name, string value) in Labels)
            {
                update.Labels.Add(new Maps.Wire.Option { Name = name, Value = value });
            }
        }

        if (OperationsPerSecond is not null)
        {
            update.OperationsPerSecond = (ulong)OperationsPerSecond.Value;
        }

        if (BytesPerSecond is not null)
        {
            update.BytesPerSecond = (ulong)BytesPerSecond.Value;
        }

        if (HasStrictLock is not null)
        {
            update.StrictLock = HasStrictLock.Value;
        }

        return update;
    }
}

/// <summary>
/// A range of a volume that either contains data or is a hole, which reads as zeros and uses no space.
/// </summary>
/// <param name="Offset">The start of the range.</param>
/// <param name="Length">The length in bytes.</param>
/// <param name="IsData">Whether the range may contain data.</param>
public readonly record struct VolumeExtent(long Offset, long Length, bool IsData);
