namespace Cairn.Backups.Recovery;

/// <summary>
/// Decides which clusters of a target have taken the place of which others. Each cluster records its predecessors in its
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

            bool isSuccessor = other.Predecessors.Contains(cluster);
            if (!isSuccessor && ListChains(other.Content).Intersect(ListChains(description)).Any())
            {
                predecessors.Add(other.Cluster);
                predecessors.UnionWith(other.Predecessors);
            }
        }

        return predecessors;
    }

    /// <summary>
    /// Selects the descriptions that may reflect a revocation of something in the chosen one. Those are all newer
    /// ones, and those of any other cluster that is not known to be a predecessor.
    /// </summary>
    /// <param name="newest">The newest description of each related cluster.</param>
    public static List<DatedDescription> SelectLater(DatedDescription chosen, IReadOnlyList<DatedDescription> newest)
    {
        HashSet<Guid> earlierClusters = [chosen.Cluster];
        foreach (DatedDescription own in newest.Where(found => found.Cluster == chosen.Cluster))
        {
            earlierClusters.UnionWith(own.Predecessors);
        }

        return [.. newest.Where(found => found.Written > chosen.Written || !earlierClusters.Contains(found.Cluster))];
    }

    /// <summary>Lists the chains of the volumes and buckets that a cluster has, or has had.</summary>
    private static IEnumerable<string> ListChains(ClusterDescription description) =>
        description.Names.Keys.Concat(description.RemovedChains);
}
