namespace Cairn.Backups.Recovery;

/// <summary>What a restore knows about the lockouts of the S3 gateways, in the clusters that have shared its backups.</summary>
/// <param name="States">The last lockout of each cluster, as the target or the cluster itself reports it.</param>
internal sealed record LockoutHistory(IReadOnlyList<LockoutState> States)
{
    public static readonly LockoutHistory Empty = new([]);

    /// <summary>The time of each cluster's first description.</summary>
    public IReadOnlyDictionary<Guid, DateTimeOffset> FirstWritten { get; init; } =
        new Dictionary<Guid, DateTimeOffset>();

    /// <param name="newest">The newest description of each cluster.</param>
    public static LockoutHistory From(IReadOnlyList<DatedDescription> newest) =>
        new([.. newest.Select(static found => found.LastLockout)])
        {
            FirstWritten = newest.ToDictionary(static found => found.Cluster, static found => found.FirstWritten),
        };

    /// <summary>Adds the present state of the cluster that is being restored into.</summary>
    public LockoutHistory WithDestination(Guid cluster, ulong lockoutId) =>
        this with
        {
            States = [.. States, new LockoutState(cluster, lockoutId, DateTimeOffset.MaxValue)],
        };

    /// <summary>Returns whether a lockout may have revoked something that was backed up.</summary>
    /// <param name="backedUp">The state of its cluster at the time of its backup.</param>
    public bool HasLockoutSince(LockoutState backedUp) => States.Any(state => MayHaveRevoked(state, backedUp));

    private bool MayHaveRevoked(LockoutState state, LockoutState backedUp)
    {
        if (state.Cluster == backedUp.Cluster)
        {
            return state.Time >= backedUp.Time && state.LockoutId != backedUp.LockoutId;
        }

        // Another cluster may already have had the same credentials and buckets at any of its lockouts. The backup
        // still has them if its own cluster has come back afterward.
        bool isAfterFirstDescription =
            FirstWritten.TryGetValue(backedUp.Cluster ?? Guid.Empty, out DateTimeOffset first) && state.Time >= first;
        return state.LockoutId != 0 && (state.Time >= backedUp.Time || isAfterFirstDescription);
    }
}

/// <summary>The last lockout of a cluster's S3 gateways at some time.</summary>
/// <param name="LockoutId">Zero if there had been none.</param>
internal readonly record struct LockoutState(Guid? Cluster, ulong LockoutId, DateTimeOffset Time)
{
    /// <summary>Stands for a lockout that may or may not have happened.</summary>
    public const ulong UnknownId = ulong.MaxValue;
}
