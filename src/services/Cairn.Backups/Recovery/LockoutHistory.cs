namespace Cairn.Backups.Recovery;

/// <summary>What a restore knows about the lockouts of the S3 gateways, in the clusters that have shared its backups.</summary>
/// <param name="States">The last lockout of each cluster, as the target or the cluster itself reports it.</param>
internal sealed record LockoutHistory(IReadOnlyList<LockoutState> States)
{
    public static readonly LockoutHistory Empty = new([]);

    /// <summary>The time of a state that concerns every backup, whenever that was created.</summary>
    public static readonly DateTimeOffset AfterAllBackups = DateTimeOffset.MaxValue;

    /// <summary>Adds the present state of the cluster that is being restored into.</summary>
    public LockoutHistory WithDestination(Guid cluster, ulong lockoutId) =>
        new([.. States, new LockoutState(cluster, lockoutId, AfterAllBackups)]);

    /// <summary>Returns whether a lockout may have revoked something that was backed up.</summary>
    /// <param name="backedUp">The state of its cluster at the time of its backup.</param>
    public bool HasLockoutSince(LockoutState backedUp)
    {
        foreach (LockoutState later in States.Where(state => state.Time >= backedUp.Time))
        {
            // Another cluster may already have had the same credentials and buckets at any of its lockouts.
            ulong harmlessId = later.Cluster == backedUp.Cluster ? backedUp.LockoutId : 0;
            if (later.LockoutId != harmlessId)
            {
                return true;
            }
        }

        return false;
    }
}

/// <summary>The last lockout of a cluster's S3 gateways at some time.</summary>
/// <param name="LockoutId">Zero if there had been none.</param>
internal readonly record struct LockoutState(Guid? Cluster, ulong LockoutId, DateTimeOffset Time);
