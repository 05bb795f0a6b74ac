namespace Cairn.Buckets.Losses;

/// <summary>How the losses of a cluster affect one of its objects.</summary>
public enum ObjectFate
{
    Unaffected,

    /// <summary>Running OSDs have it, but its PG has too few of them to serve I/O. A read would wait.</summary>
    Blocked,

    /// <summary>It is unfound, or its PG lacks data. A read would wait.</summary>
    Unavailable,

    /// <summary>If it existed when the loss was accepted, it is missing or outdated.</summary>
    GivenUp,
}

/// <summary>What the cluster knows about its losses.</summary>
/// <param name="GetFate">Takes the pool, the namespace and the name of an object.</param>
/// <param name="HasLossIn">Whether any object of a pool can be unavailable or given up.</param>
/// <param name="IsAvailable">Whether no object of a pool is blocked or unavailable.</param>
public sealed record LossOracle(
    Func<long, string, string, ObjectFate> GetFate,
    Func<long, bool> HasLossIn,
    Func<long, bool> IsAvailable
);

/// <summary>The keys of an index shard. Nothing else records which objects they had.</summary>
/// <param name="From">The first key.</param>
/// <param name="Before">The first key after the range, or an empty string if the range has no end.</param>
public sealed record KeyRange(string From, string Before);

/// <summary>A version of an object whose data is missing or unavailable, at least in part.</summary>
public sealed record DamagedVersion(string Key, string VersionId);

/// <summary>What losses have affected in a bucket.</summary>
/// <param name="KeyRanges">The ranges whose index entries are missing, unavailable or possibly outdated.</param>
public sealed record BucketLoss(
    string Bucket,
    IReadOnlyList<KeyRange> KeyRanges,
    IReadOnlyList<DamagedVersion> Objects
);
