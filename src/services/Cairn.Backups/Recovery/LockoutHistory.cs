namespace Cairn.Backups.Recovery;

/// <summary>What a restore knows about the lockouts of the S3 gateways, in all clusters that have used its target.</summary>
/// <param name="States">The last lockout of each cluster, as the target or the cluster itself reports it.</param>
internal sealed record LockoutHistory(IReadOnlyList<LockoutState> States)
{
    public static readonly LockoutHistory Empty = new([]);

    /// <summary>Whether a record is damaged. It may have shown any lockout, so nothing is trusted.</summary>
    public bool IsIncomplete { get; init; }

    /// <summary>When each cluster began to write to the target. A cluster without any description is missing.</summary>
    public IReadOnlyDictionary<Guid, DateTimeOffset> Beginnings { get; init; } = new Dictionary<Guid, DateTimeOffset>();

    /// <param name="newest">The newest description of each cluster.</param>
    public static LockoutHistory From(IReadOnlyList<DatedDescription> newest, IReadOnlyList<BackupInfo> backups)
    {
        Dictionary<Guid, DateTimeOffset> beginnings = [];
        foreach (DatedDescription found in newest)
        {
            IEnumerable<DateTimeOffset> backupTimes = backups
                .Where(backup => backup.Cluster == found.Cluster)
                .Select(static backup => backup.Created)
                .OfType<DateTimeOffset>();
            beginnings[found.Cluster] = backupTimes.Append(found.FirstWritten).Min();
        }

        return new LockoutHistory([.. newest.Select(static found => found.LastLockout)]) { Beginnings = beginnings };
    }

    /// <summary>Adds the present state of the cluster that is being restored into.</summary>
    public LockoutHistory WithDestination(Guid cluster, ulong lockoutId) =>
        this with
        {
            States = [.. States, new LockoutState(cluster, lockoutId, DateTimeOffset.MaxValue)],
        };

    /// <summary>Returns whether a lockout may have revoked something that was backed up.</summary>
    /// <param name="backedUp">The state of its cluster at the time of its backup.</param>
    public bool HasLockoutSince(LockoutState backedUp) =>
        IsIncomplete || States.Any(state => MayHaveRevoked(state, backedUp));

    private bool MayHaveRevoked(LockoutState state, LockoutState backedUp)
    {
        if (state.Cluster == backedUp.Cluster)
        {
            return state.Time >= backedUp.Time && state.LockoutId != backedUp.LockoutId;
        }

        if (state.LockoutId == 0)
        {
            return false;
        }

        // Another cluster may have had the same credentials and buckets, unless it is known to have stopped before the
        // backup's cluster began. The time of the backup itself proves nothing, because a lost cluster can come back.
        bool hasStoppedEarlier =
            Beginnings.TryGetValue(backedUp.Cluster ?? Guid.Empty, out DateTimeOffset beginning)
            && state.Time < beginning;
        return !hasStoppedEarlier;
    }
}

/// <summary>The last lockout of a cluster's S3 gateways at some time.</summary>
/// <param name="LockoutId">Zero if there had been none.</param>
/// <param name="Time">When this was observed, which can be long after the lockout.</param>
internal readonly record struct LockoutState(Guid? Cluster, ulong LockoutId, DateTimeOffset Time);
