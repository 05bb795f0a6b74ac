namespace Cairn.Backups;

/// <summary>Which backups expire.</summary>
/// <param name="Policy">The name of the policy. Only its own backups expire.</param>
/// <param name="Schedule">The policy's rules, or null if no backup expires.</param>
internal sealed record ExpiryRules(string Policy, BackupSchedule? Schedule)
{
    /// <summary>Returns the IDs of the backups that are being restored, which stay even if they have expired.</summary>
    public Func<CancellationToken, Task<HashSet<string>>> ListRestoredAsync { get; init; } =
        static _ => Task.FromResult<HashSet<string>>([]);
}

/// <summary>A chain whose backups may expire.</summary>
/// <param name="VerifiedBackup">The name of the newest backup that has been read back, or an empty string.</param>
/// <param name="HasUncollectedData">Whether interrupted backups may have left garbage.</param>
internal sealed record PrunedChain(BackupChain Chain, string VerifiedBackup, bool HasUncollectedData);

/// <summary>Removes the expired backups of a volume, a group or a bucket, and frees their space.</summary>
/// <remarks>A damaged backup stays as long as it would if it were intact.</remarks>
internal static class ChainPruner
{
    public static async Task RunAsync(IReadOnlyList<PrunedChain> chains, ExpiryRules rules, CancellationToken token)
    {
        BackupInfo[] expired = await FindExpiredAsync(chains, rules, token);

        await BackupRepository.ForEachChainAsync(chains, pruned =>
            RemoveAsync(pruned, [.. expired.Where(backup => backup.Chain == pruned.Chain.Id)], token)
        );
    }

    /// <summary>Returns the backups that <see cref="RunAsync"/> would remove. It changes nothing.</summary>
    public static async Task<BackupInfo[]> FindExpiredAsync(
        IReadOnlyList<PrunedChain> chains,
        ExpiryRules rules,
        CancellationToken token
    )
    {
        if (rules.Schedule is null)
        {
            return [];
        }

        BackupListing points = await BackupListing.ReadAsync([.. chains.Select(static pruned => pruned.Chain)], token);

        List<BackupInfo> expired = [];
        foreach (PrunedChain pruned in chains)
        {
            // A backup whose group is incomplete must not take the place of a complete restore point.
            BackupInfo[] backups = points.GetBackups(pruned.Chain.Id);
            BackupInfo[] judged = [.. backups.Select(backup => backup with { IsComplete = points.IsComplete(backup) })];

            // The newer backups may all be damaged, so the newest one that has been read back stays until another has been.
            BackupInfo[] unretained = rules.Schedule.FindExpiredBackups(judged, rules.Policy);
            expired.AddRange(unretained.Where(backup => backup.Name != pruned.VerifiedBackup));
        }

        if (expired.Count == 0)
        {
            return [];
        }

        HashSet<string> restoredIds = await rules.ListRestoredAsync(token);
        expired.RemoveAll(backup => restoredIds.Contains(backup.Id));

        // A restore point stays as a whole while any member needs it, such as one that has joined the group later.
        HashSet<string> expiredIds = [.. expired.Select(static backup => backup.Id)];
        IEnumerable<BackupInfo> all = chains.SelectMany(pruned => points.GetBackups(pruned.Chain.Id));
        BackupInfo[] kept = [.. all.Where(backup => !expiredIds.Contains(backup.Id) && !backup.IsUnfinished)];
        return [.. expired.Where(backup => !kept.Any(backup.IsInGroupOf))];
    }

    private static async Task RemoveAsync(PrunedChain pruned, BackupInfo[] expired, CancellationToken token)
    {
        foreach (BackupInfo backup in expired)
        {
            await pruned.Chain.RemoveAsync(backup.Name, token);
        }

        // Collecting reads every manifest, so it is skipped if nothing can have become garbage.
        if (expired.Length == 0 && !pruned.HasUncollectedData)
        {
            return;
        }

        string? missingPath = await pruned.Chain.CollectAsync(token);
        if (missingPath is not null)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"backups are damaged: {missingPath} is missing; run 'cairn backup verify' for the target, which "
                    + "shows the affected backups and has the next one avoid the damage"
            );
        }
    }
}
