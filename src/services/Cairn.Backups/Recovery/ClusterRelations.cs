namespace Cairn.Backups.Recovery;

/// <summary>
/// Decides what the clusters that have shared backups can know about each other's credentials. It does not need to know
/// which was recovered from which: a cluster is ignored only if it had stopped writing before the other one began.
/// </summary>
internal static class ClusterRelations
{
    /// <summary>
    /// Returns the related clusters to record in a new description: those recorded before, and each cluster that has
    /// described one of the same volumes or buckets. The record outlasts their backups.
    /// </summary>
    /// <param name="newest">The newest description of each cluster in the target.</param>
    public static SortedSet<Guid> FindRelatedClusters(
        Guid cluster,
        ClusterDescription description,
        IEnumerable<DatedDescription> newest
    )
    {
        SortedSet<Guid> related = [];
        foreach (DatedDescription other in newest)
        {
            if (other.Cluster == cluster)
            {
                related.UnionWith(other.RelatedClusters);
            }
            else if (ListChains(other.Content).Intersect(ListChains(description)).Any())
            {
                related.Add(other.Cluster);
            }
        }

        return related;
    }

    /// <summary>
    /// Selects the descriptions that must confirm the credentials in the chosen one: a later one of the same cluster, and
    /// that of each other cluster which has written since the chosen cluster began to.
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
            if (found.Cluster == chosen.Cluster)
            {
                return found.Written != chosen.Written;
            }

            // A credential that the destination lacks may simply not have been restored yet. That is no longer assumed
            // once it has some of the same volumes or buckets, and a policy for buckets.
            bool isInService = found.RelatedClusters.Contains(chosen.Cluster) && found.Content.S3 is not null;
            if (found.Cluster == destination && !isInService)
            {
                return false;
            }

            return found.Written >= chosen.FirstWritten;
        }
    }

    /// <summary>Lists the chains of the volumes and buckets that a cluster has, or has had.</summary>
    private static IEnumerable<string> ListChains(ClusterDescription description) =>
        [.. description.Names.Keys, .. description.RemovedChains, .. description.UncheckedChains];
}
