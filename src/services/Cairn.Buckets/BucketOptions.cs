using System.Security.Cryptography;
using Cairn.Buckets.Compression;
using Cairn.Buckets.Events;

namespace Cairn.Buckets;

/// <summary>
/// The limits of a <see cref="BucketStore"/>. The simulator lowers them, so that small histories reach every case.
/// </summary>
public sealed record BucketOptions
{
    public const int DefaultInlineBytes = 4 << 10;

    /// <summary>Returns 32 random hexadecimal digits.</summary>
    public Func<string> NewId { get; init; } = static () => RandomNumberGenerator.GetHexString(32, lowercase: true);

    /// <summary>Returns the milliseconds since the Unix epoch. If null, the client's clock is used.</summary>
    public Func<long>? GetNowMs { get; init; }

    /// <summary>Receives the failures of work that no request depends on. Maintenance repeats such work.</summary>
    public Action<string, Exception> OnDeferred { get; init; } = static (_, _) => { };

    /// <summary>
    /// Limits and delivers the events that this process records. If null, a gateway finds them later.
    /// </summary>
    public IEventListener? EventListener { get; init; }

    /// <summary>The time for which deleted data remains for the downloads that are in progress.</summary>
    public TimeSpan GarbageDelay { get; init; } = TimeSpan.FromHours(1);

    /// <summary>
    /// The time after which the writer of uncommitted data is presumed dead. If it is not, its commit fails.
    /// </summary>
    public TimeSpan PendingTimeout { get; init; } = TimeSpan.FromDays(1);

    /// <summary>
    /// The weight at which a shard splits. Up to half of it, about 4,000 entries, is copied while writers wait.
    /// </summary>
    public int ShardWeight { get; init; } = 4 << 20;

    /// <summary>
    /// Objects of up to this size are stored in the index, which saves two writes and the padding of erasure coding.
    /// </summary>
    public int InlineBytes { get; init; } = DefaultInlineBytes;

    /// <summary>An index entry lists up to this many parts. More are listed in a manifest.</summary>
    public int InlineParts { get; init; } = 32;

    /// <summary>The number of changed keys that a bucket records for its followers, beyond its number of versions.</summary>
    public int SpareChanges { get; init; } = 100_000;

    /// <summary>The number of index entries that maintenance handles before another bucket gets its turn.</summary>
    public int SliceEntries { get; init; } = 128;

    public int PieceBytes { get; init; } = 4 << 20;

    /// <summary>The plain size of the frames of new compressed blobs, from 1 byte to the default of 128 KiB.</summary>
    public int FrameBytes { get; init; } = FrameLayout.MaxFrameBytes;

    /// <summary>
    /// The number of 1 MiB buffers that all transfers share. A transfer that gets none continues with 64 KiB.
    /// </summary>
    public int LargeBuffers { get; init; } = 32;
}
