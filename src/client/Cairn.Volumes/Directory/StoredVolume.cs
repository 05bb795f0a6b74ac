using Cairn.Volumes.Format;

namespace Cairn.Volumes.Directory;

/// <summary>
/// A volume's record, with the exact bytes that it was read from. An update compares against these bytes, because another implementation
/// may encode the same record differently.
/// </summary>
internal sealed class StoredVolume(byte[] bytes)
{
    /// <summary>The volume is a clone: where it has no object of its own, the data is in its parent.</summary>
    public const string ParentFeature = "parent";

    /// <summary>A restore from a snapshot has started and has not finished.</summary>
    public const string RestoreFeature = "restore";

    private const int SectorBytes = 4096;

    public byte[] Bytes { get; } = bytes;

    public VolumeRecord Record { get; } = VolumeRecord.Parser.ParseFrom(bytes);

    public VolumeInfo ToInfo(string pool) => ToInfo(Record, pool);

    public static VolumeInfo ToInfo(VolumeRecord record, string pool) => new()
    {
        Id = record.Id,
        Name = record.Name,
        Pool = pool,
        Size = (long)record.Size,
        DataEnd = (long)Math.Max(record.Size, record.PreviousSize),
        ObjectSize = (int)record.ObjectSize,
        IsClone = record.Parent is not null,
        IsBeingRestored = record.RestoringSnapshot > 0,
        Created = DateTimeOffset.FromUnixTimeMilliseconds(record.CreatedUnixMs),
        Limits = new VolumeLimits((long)record.OperationsPerSecond, (long)record.BytesPerSecond),
    };

    /// <exception cref="VolumeException">
    /// The volume cannot be used because it is being restored, requires a newer release, or has a corrupt record.
    /// </exception>
    /// <param name="isAtSnapshot">Whether the volume is opened at a snapshot, in which case an unfinished restore does not matter.</param>
    public void EnsureUsable(bool isAtSnapshot = false)
    {
        if (!isAtSnapshot && Record.RequiredFeatures.Contains(RestoreFeature))
        {
            throw new VolumeException(
                ErrorCode.VolumeRestoring,
                $"volume '{Record.Name}' is being restored and cannot be used until the restore completes. If the restore was interrupted, "
                + $"restart it with 'cairn volume restore POOL/{Record.Name}@{Record.RestoringSnapshot}'");
        }

        string[] unknown = [.. Record.RequiredFeatures.Where(static n => n is not (ParentFeature or RestoreFeature))];
        if (unknown.Length > 0)
        {
            throw new VolumeException(
                ErrorCode.UpgradeRequired,
                $"volume '{Record.Name}' requires a newer release of Cairn (unsupported features: {string.Join(", ", unknown)})");
        }

        if (Record.ObjectSize < SectorBytes || !uint.IsPow2(Record.ObjectSize))
        {
            throw new VolumeException(
                ErrorCode.DataCorrupt, $"the metadata of volume '{Record.Name}' is corrupt: invalid object size {Record.ObjectSize}");
        }
    }
}
