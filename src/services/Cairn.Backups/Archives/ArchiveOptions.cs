using Cairn.Backups.Format;

namespace Cairn.Backups.Archives;

/// <summary>The sizes in the backup of a bucket. Tests lower them, so that small buckets reach every case.</summary>
internal sealed record ArchiveOptions
{
    /// <summary>The numbers of headers start here, and those of all other segments are lower.</summary>
    public const long FirstHeaderNumber = 1L << 36;

    public int DataSegmentBytes { get; init; } = SegmentMap.Bytes;

    public int PageBytes { get; init; } = 256 << 10;

    /// <summary>The most that is read of the descriptions of one key's versions. They must fit in one segment.</summary>
    public int MaxHistoryBytes { get; init; } = 48 << 20;

    /// <summary>The amount of data after which a checkpoint is written.</summary>
    public long CheckpointBytes { get; init; } = 1L << 30;
}
