namespace Cairn.Backups.Recovery;

/// <summary>
/// Orders the clusters that have continued each other's backups. Each cluster records its predecessors in its
/// descriptions, because the other evidence does not last: backups expire, and a lost cluster can come back and write a
/// description that is newer than those of its successor.
/// </summary>
internal static class ClusterSuccession
{
    /// <summary>
    /// Returns the predecessors to record in a new description: those recorded before, and each cluster that has
    /// described one of the same volumes or buckets first, together with its own predecessors.
    /// </summary>
    /// <param name="newest">The newest description of each cluster in the target.</param>
    public static SortedSet<Guid> FindPredecessors(
        Guid cluster,
        ClusterDescription description,
        IEnumerable<DatedDescription> newest
    )
    {
        SortedSet<Guid> predecessors = [];
        foreach (DatedDescription other in newest)
        {
            if (other.Cluster == cluster)
            {
                predecessors.UnionWith(other.Predecessors);
                continue;
            }

            bool isSuccessor = other.IsSuccessorOf(cluster);
            if (!isSuccessor && ListChains(other.Content).Intersect(ListChains(description)).Any())
            {
                predecessors.Add(other.Cluster);
                predecessors.UnionWith(other.Predecessors);
            }
        }

        return predecessors;
    }

    /// <summary>
    /// Selects the descriptions that must confirm the credentials in the chosen one: those of its cluster's successors,
    /// and any other that was written later.
    /// </summary>
    /// <param name="newest">The newest description of each related cluster.</param>
    /// <param name="destination">The cluster that is being recovered into.</param>
    public static IEnumerable<DatedDescription> SelectWitnesses(
        DatedDescription chosen,
        IEnumerable<DatedDescription> newest,
        Guid destination
    )
    {
        return newest.Where(IsWitness);

        bool IsWitness(DatedDescription found)
        {
            bool isSuccessor = found.IsSuccessorOf(chosen.Cluster);
            if (found.Cluster == destination && chosen.Cluster != destination)
            {
                // Until it has continued the backups and described its own credentials, it may not have received any.
                return isSuccessor && found.Content.S3 is not null;
            }

            return isSuccessor || found.Written > chosen.Written;
        }
    }

    /// <summary>Returns the lockouts that may concern the backups of a cluster.</summary>
    /// <param name="newest">The newest description of each related cluster.</param>
    public static LockoutHistory GetLockouts(Guid? cluster, IEnumerable<DatedDescription> newest)
    {
        List<LockoutState> states = [];
        foreach (DatedDescription found in newest)
        {
            // A successor's lockout also concerns what the cluster has written afterward, if it has come back.
            bool isSuccessor = cluster is not null && found.IsSuccessorOf(cluster.Value);
            states.Add(
                isSuccessor ? found.LastLockout with { Time = LockoutHistory.AfterAllBackups } : found.LastLockout
            );
        }

        return new LockoutHistory(states);
    }

    /// <summary>Lists the chains of the volumes and buckets that a cluster has, or has had.</summary>
    private static IEnumerable<string> ListChains(ClusterDescription description) =>
        description.Names.Keys.Concat(description.RemovedChains);
}
