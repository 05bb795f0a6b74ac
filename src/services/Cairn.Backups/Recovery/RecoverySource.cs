using Cairn.Common;

namespace Cairn.Backups.Recovery;

/// <summary>What a target has of one cluster.</summary>
/// <param name="Url">The target's location.</param>
/// <param name="Points">The backups of the cluster's volumes and buckets.</param>
/// <param name="Description">Null if no service has described the cluster by the time that is restored.</param>
internal sealed record RecoverySource(string Url, BackupListing Points, DatedDescription? Description)
{
    /// <summary>The description of each cluster that has used the chains.</summary>
    private IReadOnlyList<DatedDescription> AllDescriptions { get; init; } = [];

    /// <summary>The ID of the cluster that is being recovered into.</summary>
    public Guid Destination { get; private init; }

    /// <summary>The chains in the description of which the target shows that all backups have been removed.</summary>
    public IReadOnlySet<string> EmptiedChains { get; init; } = new HashSet<string>();

    /// <summary>Whether the description is that of another cluster than the destination.</summary>
    public bool IsOfOtherCluster => Description is not null && Description.Cluster != Destination;

    /// <summary>What the newest description of each cluster shows, regardless of the time that is restored.</summary>
    public LockoutHistory Lockouts { get; private init; } = LockoutHistory.Empty;

    /// <summary>What has become of the description's S3 credentials.</summary>
    public LaterCredentials LaterStates { get; private init; } = new([]);

    /// <summary>Reads the list of backups and the description.</summary>
    /// <param name="destination">The ID of the cluster that is being recovered into.</param>
    /// <exception cref="BackupException">The target has no backups of the cluster, or it is not clear which is meant.</exception>
    public static async Task<RecoverySource> ReadAsync(
        BackupRepository repository,
        string url,
        RecoveryOptions options,
        Guid destination,
        Action<string> notify,
        CancellationToken token
    )
    {
        List<BackupInfo> backups = await repository.ListAsync(volume: null, token).ToListAsync(token);
        if (backups.Count == 0)
        {
            throw new BackupException(ErrorCode.NotFound, $"{url} has no backups");
        }

        Dictionary<string, BackupInfo[]> chains = backups
            .GroupBy(static backup => backup.Chain)
            .ToDictionary(static chain => chain.Key, static chain => chain.ToArray());
        List<string> damaged = [];
        List<DatedDescription> newest = await repository.FindDescriptionsAsync(
            DateTimeOffset.MaxValue,
            damaged.Add,
            token
        );
        foreach (string path in damaged)
        {
            notify(
                $"the description {path} is damaged; it may have recorded a revocation in S3, "
                    + "so it counts as a lockout unless you delete it"
            );
        }

        // A cluster can restore from the target without leaving a trace in it, so even one that seems unrelated may have
        // had the same credentials and buckets at its lockout.
        LockoutHistory lockouts = LockoutHistory.From(newest, backups) with { IsIncomplete = damaged.Count > 0 };

        HashSet<Guid> lineage = SelectLineage([.. chains.Values], newest, options.Cluster);
        newest.RemoveAll(found => !lineage.Contains(found.Cluster));

        // The backups of release 0.1 do not name their cluster, so they count for any.
        var selected = chains.Where(chain => GetClusters(chain.Value).All(lineage.Contains));
        BackupListing points = new(selected.ToDictionary());

        List<DatedDescription> descriptions = newest;
        if (options.At is not null)
        {
            descriptions = await repository.FindDescriptionsAsync(
                options.At.Value,
                path => notify($"the description {path} is damaged, so it is not used"),
                token
            );
            descriptions.RemoveAll(found => !lineage.Contains(found.Cluster));
        }

        DatedDescription? chosen = Choose(descriptions, backups, options.Cluster, destination);
        foreach (DatedDescription earlier in descriptions.Where(other => other.Written < chosen?.Written))
        {
            NotifyOfOmissions(earlier, chosen!.Content, notify);
        }

        var witnesses = chosen is null ? [] : ClusterRelations.SelectWitnesses(chosen, newest, destination);
        IEnumerable<string> unlisted = chosen?.Content.Names.Keys.Except(chains.Keys) ?? [];
        return new RecoverySource(url, points, chosen)
        {
            AllDescriptions = descriptions,
            Lockouts = lockouts,
            LaterStates = new(witnesses.Select(static found => found.Content.S3)),
            Destination = destination,
            EmptiedChains = await SelectEmptiedAsync(repository, unlisted, token),
        };
    }

    /// <summary>Returns whether a cluster has found a backup's volume or bucket to be removed since.</summary>
    public bool IsRemoved(BackupInfo backup) =>
        AllDescriptions.Any(found => found.IsNewerThan(backup) && found.Content.RemovedChains.Contains(backup.Chain));

    /// <summary>Chooses the description to restore: that of the requested cluster, or else the newest suitable one.</summary>
    private static DatedDescription? Choose(
        List<DatedDescription> descriptions,
        List<BackupInfo> backups,
        Guid? requestedCluster,
        Guid destination
    )
    {
        DatedDescription? requested = descriptions.Find(found => found.Cluster == requestedCluster);
        if (requested is not null)
        {
            return requested;
        }

        DatedDescription? own = descriptions.Find(found => found.Cluster == destination);
        if (own is null)
        {
            return descriptions.MaxBy(static found => found.Written);
        }

        // The destination's own description lacks whatever an unfinished recovery has not restored yet. A recovery from a
        // cluster that has no backups left has long been finished.
        DatedDescription? foreign = descriptions
            .Where(other => other.Cluster != destination && backups.Exists(backup => backup.Cluster == other.Cluster))
            .MaxBy(static other => other.Written);
        return foreign ?? own;
    }

    /// <summary>Returns the IDs of a cluster and of those that have continued its chains, or whose chains it has.</summary>
    /// <param name="wanted">One of those IDs. If it is null, all clusters in the target must be related.</param>
    private static HashSet<Guid> SelectLineage(
        IReadOnlyList<BackupInfo[]> chains,
        IReadOnlyList<DatedDescription> newest,
        Guid? wanted
    )
    {
        // The descriptions still relate two clusters when the backups of the earlier one have expired.
        HashSet<Guid>[] writersOfChains = [.. chains.Select(GetClusters)];
        var relatives = newest.Select(static found => found.RelatedClusters.Append(found.Cluster).ToHashSet());

        List<HashSet<Guid>> lineages = [];
        foreach (HashSet<Guid> clusters in writersOfChains.Concat(relatives))
        {
            List<HashSet<Guid>> related = lineages.FindAll(clusters.Overlaps);
            lineages.RemoveAll(related.Contains);
            lineages.Add([.. clusters, .. related.SelectMany(static lineage => lineage)]);
        }

        // Clusters without any backup have nothing to recover.
        lineages.RemoveAll(lineage => !writersOfChains.Any(lineage.Overlaps));
        if (wanted is null && lineages.Count <= 1)
        {
            return lineages.FirstOrDefault() ?? [];
        }

        HashSet<Guid>? found = lineages.Find(lineage => wanted is not null && lineage.Contains(wanted.Value));
        if (found is not null)
        {
            return found;
        }

        string problem = wanted is null ? "backups of several clusters" : $"no backups of cluster {wanted}";
        string choices = string.Join(", ", lineages.Select(lineage => Describe(lineage, chains)));
        throw new BackupException(
            ErrorCode.InvalidArgument,
            $"the target has {problem}; choose one with --cluster: {choices}"
        );
    }

    /// <summary>Selects the chains whose inventory and tombstones account for every backup that they have had.</summary>
    private static async Task<HashSet<string>> SelectEmptiedAsync(
        BackupRepository repository,
        IEnumerable<string> chains,
        CancellationToken token
    )
    {
        HashSet<string> emptied = [];
        foreach (string chain in chains.Where(BackupChain.IsChainId))
        {
            ChainState state = await repository.GetChain(chain).ReadStateAsync(token);
            if (state.Inventory.Covered.Count > 0 && state.GetBackups().Length == 0)
            {
                emptied.Add(chain);
            }
        }

        return emptied;
    }

    /// <summary>The later cluster may have removed these things on purpose, or may never have recovered them.</summary>
    private static void NotifyOfOmissions(DatedDescription earlier, ClusterDescription chosen, Action<string> notify)
    {
        string[] omitted = [.. ListContents(earlier.Content).Except(ListContents(chosen))];
        if (omitted.Length > 0)
        {
            notify(
                $"the earlier cluster {earlier.Cluster} also had {PrintableText.Sanitize(string.Join(", ", omitted))}; "
                    + $"to restore them, without S3 credentials, repeat the command with --cluster {earlier.Cluster}"
            );
        }
    }

    private static IEnumerable<string> ListContents(ClusterDescription description) =>
        [
            .. description.Pools.Select(static pool => $"pool {pool.Name}"),
            .. description.Policies.Select(static policy => $"policy {policy.Name}"),
            .. description.S3?.Users.Select(static user => $"S3 user {user.Settings?.Name}") ?? [],
        ];

    private static HashSet<Guid> GetClusters(BackupInfo[] chain) =>
        [.. chain.Select(static backup => backup.Cluster).OfType<Guid>()];

    private static string Describe(HashSet<Guid> lineage, IReadOnlyList<BackupInfo[]> chains)
    {
        IEnumerable<BackupInfo> all = chains.SelectMany(static chain => chain);
        BackupInfo newest = all.Where(backup => lineage.Contains(backup.Cluster ?? Guid.Empty))
            .MaxBy(static backup => backup.Created)!;
        return $"{newest.Cluster} (last backup: {newest.Volume} at {newest.Created?.UtcDateTime:s}Z)";
    }
}
