using Cairn.Buckets.Losses;

namespace Cairn.Admin.Losses;

/// <summary>The data that is unavailable, or whose loss has been accepted but not acknowledged.</summary>
/// <param name="Epoch">The epoch with which to acknowledge the accepted losses of this report.</param>
/// <param name="Services">The affected objects in which services keep their own state.</param>
public sealed record LossReport(
    uint Epoch,
    IReadOnlyList<PgLoss> Pgs,
    IReadOnlyList<VolumeLoss> Volumes,
    IReadOnlyList<ServiceLoss> Services,
    IReadOnlyList<S3BucketLoss> Buckets
)
{
    /// <summary>What the services do not do until the losses have been acknowledged, as sentences.</summary>
    public IReadOnlyList<string> Suspensions { get; init; } = [];

    /// <summary>The PGs that serve no I/O for lack of OSDs, although running OSDs have all of their data.</summary>
    public IReadOnlyList<string> BlockedPgs { get; init; } = [];
}

/// <summary>An affected object in which a service keeps its own state, such as the S3 catalog.</summary>
/// <param name="State">"blocked", "unavailable", "possibly outdated" or "given up".</param>
/// <param name="Message">A sentence that says what has happened, and what to do.</param>
public sealed record ServiceLoss(string Pool, string Name, string State, string Message);

/// <summary>A loss in one PG.</summary>
/// <param name="Data">"all objects", "latest writes", "objects" or "latest writes to objects".</param>
/// <param name="AcceptedAt">Null if the data is only unavailable, so that a returning OSD can still provide it.</param>
/// <param name="Objects">The objects that are known by name, including those of volumes and buckets.</param>
/// <param name="HasUnnamedObjects">Whether any other object of the PG can be affected too.</param>
public sealed record PgLoss(
    string Pgid,
    string Pool,
    string Data,
    DateTimeOffset? AcceptedAt,
    IReadOnlyList<LostObjectInfo> Objects,
    bool HasUnnamedObjects
);

/// <summary>A volume that is affected, or that has an affected snapshot.</summary>
/// <param name="Volume">POOL/NAME.</param>
/// <param name="Ranges">The affected parts of its current content. They may never have been written.</param>
/// <param name="Snapshots">The labels of the affected snapshots.</param>
public sealed record VolumeLoss(
    string Volume,
    bool IsInTrash,
    IReadOnlyList<ByteRangeInfo> Ranges,
    IReadOnlyList<string> Snapshots
);

/// <summary>An object that is unfound, or that was given up for that reason.</summary>
public sealed record LostObjectInfo(string Namespace, string Name);

/// <summary>A range of bytes in a volume.</summary>
public sealed record ByteRangeInfo(long Offset, long Length);

/// <summary>What is affected in a bucket.</summary>
/// <param name="KeyRanges">The keys whose index entries are missing, unavailable or possibly outdated.</param>
/// <param name="Objects">The versions whose data is missing or unavailable, at least in part.</param>
public sealed record S3BucketLoss(string Bucket, IReadOnlyList<S3KeyRange> KeyRanges, IReadOnlyList<S3Version> Objects)
{
    internal static S3BucketLoss From(BucketLoss loss) =>
        new(
            loss.Bucket,
            [.. loss.KeyRanges.Select(static range => new S3KeyRange(range.From, range.Before))],
            [.. loss.Objects.Select(static version => new S3Version(version.Key, version.VersionId))]
        );
}

/// <summary>A range of keys in a bucket.</summary>
/// <param name="From">The first key.</param>
/// <param name="Before">The first key after the range, or an empty string if the range has no end.</param>
public sealed record S3KeyRange(string From, string Before);

/// <summary>A version of an S3 object. In a bucket without versioning, its ID is "null".</summary>
public sealed record S3Version(string Key, string VersionId);
