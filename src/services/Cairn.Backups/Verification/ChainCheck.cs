namespace Cairn.Backups.Verification;

/// <summary>One check of a volume's backups in a target. It changes nothing there, and may run beside backups.</summary>
internal static class ChainCheck
{
    /// <summary>Reads what <see cref="CheckPolicy"/> selects, and returns the chain's new record.</summary>
    /// <param name="record">The record of the previous check, or an empty one.</param>
    public static async Task<ChainRecord> RunAsync(
        BackupChain chain,
        ChainRecord record,
        bool isScrubDue,
        VerificationProgress progress,
        CancellationToken token
    )
    {
        BackupInfo[] backups = await ListFinishedAsync(chain, token);
        ChainRecord earlier = CheckPolicy.GetBase(record, backups, isScrubDue);
        BackupInfo[] selected = CheckPolicy.SelectBackups(earlier, backups);
        foreach (BackupInfo _ in selected)
        {
            progress.AddBackup();
        }

        SuspectObjects suspects = new(earlier);
        ChainVerifier verifier = new(chain, progress, IsKnownIntact);
        ChainVerifier distrustingVerifier = new(chain, progress, isKnownIntact: static _ => false);
        List<BackupFindings> findings = [];
        foreach (BackupInfo backup in selected)
        {
            // If a backup's records were damaged, the earlier check could not find its data.
            ChainVerifier chosen = CheckPolicy.HasDamagedRecords(earlier, backup.Name) ? distrustingVerifier : verifier;
            findings.Add(await chosen.VerifyAsync(backup, token));
            progress.FinishBackup();
        }

        // A backup that has been removed meanwhile only looks damaged.
        if (findings.Any(static found => found.Problem is not null))
        {
            BackupInfo[] remaining = await ListFinishedAsync(chain, token);
            backups =
            [
                .. backups.IntersectBy(remaining.Select(static backup => backup.Id), static backup => backup.Id),
            ];
        }

        return CheckPolicy.CreateRecord(backups, findings);

        bool IsKnownIntact(ChainObject candidate) =>
            CheckPolicy.WasChecked(earlier, candidate.Owner) && !suspects.Contains(candidate);
    }

    /// <summary>Lists the backups that should be restorable, which excludes those that are running or interrupted.</summary>
    private static async Task<BackupInfo[]> ListFinishedAsync(BackupChain chain, CancellationToken token)
    {
        BackupInfo[] all = await chain.ListAsync(token);
        return [.. all.Where(static backup => !backup.IsUnfinished)];
    }
}
