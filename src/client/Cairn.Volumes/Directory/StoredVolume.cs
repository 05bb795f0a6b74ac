using Cairn.Volumes.Format;

namespace Cairn.Volumes.Directory;

/// <summary>
/// A volume's record, with the exact bytes that it was read from. An update compares against these bytes, because another program may
/// encode the same record differently.
/// </summary>
internal sealed class StoredVolume(byte[] bytes)
{
    /// <summary>The volume is a clone: where it has no object of its own, the data is in its parent.</summary>
    public const string NeedsParent = "parent";

    /// <summary>A restore from a snapshot was started, and has not finished.</summary>
    public const string NeedsRestore = "restore";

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
        Reach = (long)Math.Max(record.Size, record.SizeBefore),
        ObjectSize = (int)record.ObjectSize,
        IsClone = record.Parent is not null,
        IsBeingRestored = record.Restoring > 0,
        Created = DateTimeOffset.FromUnixTimeMilliseconds(record.CreatedUnixMs),
        Limits = new VolumeLimits((long)record.OperationsPerSecond, (long)record.BytesPerSecond),
    };

    /// <exception cref="VolumeException">
    /// The volume can't be used: it is being restored, needs a newer program, or has a damaged record.
    /// </exception>
    /// <param name="isAtSnapshot">The volume is opened at a snapshot, so an unfinished restore does not matter.</param>
    public void RequireUnderstood(bool isAtSnapshot = false)
    {
        if (!isAtSnapshot && Record.Needs.Contains(NeedsRestore))
        {
            throw new VolumeException(
                ErrorCode.VolumeRestoring,
                $"volume '{Record.Name}' is being restored, and can't be used before that is done. "
                + $"If nobody does it any more, begin it again: 'cairn volume restore POOL/{Record.Name}@{Record.Restoring}'");
        }

        string[] unknown = [.. Record.Needs.Where(static n => n is not (NeedsParent or NeedsRestore))];
        if (unknown.Length > 0)
        {
            throw new VolumeException(
                ErrorCode.UpgradeRequired,
                $"volume '{Record.Name}' needs a newer version of this program (for: {string.Join(", ", unknown)})");
        }

        if (Record.ObjectSize < SectorBytes || !uint.IsPow2(Record.ObjectSize))
        {
            throw new VolumeException(
                ErrorCode.DataCorrupt, $"the record of volume '{Record.Name}' is damaged: its objects have {Record.ObjectSize} bytes");
        }
    }
}
