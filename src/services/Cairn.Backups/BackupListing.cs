namespace Cairn.Backups;

/// <summary>The backups of some chains, and which of them form the complete restore points of groups.</summary>
/// <param name="backupsByChain">The backups of each chain, oldest first.</param>
internal sealed class BackupListing(IReadOnlyDictionary<string, BackupInfo[]> backupsByChain)
{
    public IEnumerable<string> Chains => backupsByChain.Keys;

    /// <summary>Lists the backups of some chains, and of all chains that have been in a group with them.</summary>
    public static async Task<BackupListing> ReadAsync(IReadOnlyList<BackupChain> chains, CancellationToken token)
    {
        Dictionary<string, BackupInfo[]> listed = [];
        foreach (BackupChain chain in chains)
        {
            listed[chain.Id] = await chain.ListAsync(token);
        }

        IEnumerable<BackupInfo> backups = listed.Values.SelectMany(static ofChain => ofChain);
        string[] others = [.. backups.SelectMany(static backup => backup.GroupChains).Except(listed.Keys)];
        foreach (string other in others)
        {
            listed[other] = await chains[0].GetSibling(other).ListAsync(token);
        }

        return new BackupListing(listed);
    }

    /// <summary>Returns the backup with the newest content, or null if there is none.</summary>
    /// <remarks>
    /// The order of the names decides, because a clock can be wrong. A backup can be older than the one before it only
    /// if it is of an existing snapshot, or if the target was hiding the others when that one was named.
    /// </remarks>
    /// <param name="backups">Backups of one chain, in the order of their names.</param>
    public static BackupInfo? FindNewest(IEnumerable<BackupInfo> backups)
    {
        BackupInfo? newest = null;
        foreach (BackupInfo backup in backups)
        {
            bool isOutOfOrder =
                backup.Record is { IsOfExistingSnapshot: true }
                || (backup.Cluster == newest?.Cluster && backup.Record?.SnapshotId < newest?.Record?.SnapshotId);
            bool isOlder = isOutOfOrder && backup.Created < newest?.Created;
            if (!isOlder)
            {
                newest = backup;
            }
        }

        return newest;
    }

    public BackupInfo[] GetBackups(string chain) => backupsByChain.GetValueOrDefault(chain, []);

    /// <summary>Returns whether a backup is complete, and so are those of all other members of its group.</summary>
    public bool IsComplete(BackupInfo backup) =>
        backup.IsComplete && backup.GroupChains.All(chain => FindMember(backup, chain) is not null);

    /// <summary>Returns the complete backup with which a chain belongs to another backup's group, or null.</summary>
    public BackupInfo? FindMember(BackupInfo backup, string chain) =>
        GetBackups(chain).LastOrDefault(candidate => candidate.IsComplete && candidate.IsInGroupOf(backup));
}
