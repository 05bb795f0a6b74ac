using Cairn.Backups;
using Cairn.Simulation.VolumeLosses;

namespace Cairn.Simulation.Backups;

/// <summary>Reads the target between the rounds, without temporary faults, and compares it with the model.</summary>
internal sealed class BackupChecker(BackupWorld world)
{
    /// <summary>The backups that have been restored from the written files since one was deleted or replaced.</summary>
    private readonly HashSet<string> _intact = [];

    private int _destructions;

    /// <summary>Requires that the product's own requests have damaged no backup.</summary>
    public async Task CheckWrittenFilesAsync()
    {
        const string Property = "the product destroys no backup";

        if (_destructions != world.Target.Destructions)
        {
            _destructions = world.Target.Destructions;
            _intact.Clear();
        }

        BackupRepository written = world.Open(world.Target.Written);
        List<BackupInfo> listed = await written.ListAsync().ToListAsync();
        foreach (BackupInfo retained in world.Model.Retained.Where(backup => !_intact.Contains(backup.Id)))
        {
            BackupInfo? found = listed.Find(backup => backup.Id == retained.Id);
            string? error = found is null ? "it is not listed" : await world.Model.RestoreAsync(written, found);
            if (error is not null)
            {
                throw new ViolationException(Property, $"{retained.Id}: {error}");
            }

            _intact.Add(retained.Id);
            world.Count("checked", "retained backup");
        }
    }

    public void RequireNoManualExpiry()
    {
        BackupInfo? manual = world.Expired.Find(backup => world.Model.GetInstant(backup).Policy == "");
        if (manual is not null)
        {
            throw new ViolationException("a manual backup does not expire", manual.Id);
        }
    }

    /// <summary>Requires that each backup that has expired in this round has a successor.</summary>
    public async Task RequireNewestRetainedAsync()
    {
        foreach (BackupInfo expired in world.Expired)
        {
            BackupChain chain = world.Open(world.Target.Written).GetChain(expired.Chain);
            BackupInfo[] remaining = await chain.ListAsync(CancellationToken.None);
            IEnumerable<Instant> instants = remaining
                .Where(static backup => backup.IsComplete)
                .Select(world.Model.GetInstant);
            int expiredNumber = world.Model.GetInstant(expired).Number;
            if (!instants.Any(instant => instant.Policy != "" && instant.Number >= expiredNumber))
            {
                throw new ViolationException("the newest backup of a policy does not expire", expired.Id);
            }
        }
    }

    /// <summary>Requires that a verification reports exactly those complete backups that cannot be restored.</summary>
    /// <returns>The IDs of the complete backups that can be restored.</returns>
    public async Task<HashSet<string>> CheckStoredFilesAsync()
    {
        BackupRepository stored = world.Open(world.Target.Stored);
        List<BackupVerification> verifications = await stored.VerifyAsync([]).ToListAsync();
        List<BackupInfo> listed = await stored.ListAsync().ToListAsync();
        HashSet<string> restorable = [];
        foreach (BackupInfo backup in listed.Where(static backup => backup.IsComplete))
        {
            string? error = await world.Model.RestoreAsync(stored, backup);
            bool isReported = verifications.Any(result => result.Backup.Id == backup.Id && result.Problem != "");
            if (isReported != (error is not null))
            {
                throw new ViolationException(
                    "a complete backup restores, or the verification reports it",
                    $"{backup.Id}: reported is {isReported}, but the restore says: {error ?? "success"}"
                );
            }

            if (error is not null)
            {
                await CheckDamagedAsync(stored, backup, error);
                continue;
            }

            restorable.Add(backup.Id);
            world.Count("checked", "complete backup that restores exactly");
            await CheckGroupAsync(stored, backup);
        }

        return restorable;
    }

    private async Task CheckDamagedAsync(BackupRepository stored, BackupInfo backup, string error)
    {
        if (!world.Target.HasPermanentDamage)
        {
            throw new ViolationException("only the target damages complete backups", $"{backup.Id}: {error}");
        }

        world.Count("checked", "complete backup whose damage is reported");
        string? errorWithSkipping = await world.Model.RestoreAsync(stored, backup, new LostRanges());
        world.Count(errorWithSkipping is null ? "done" : "failed", "restore that skips damage");
    }

    private async Task CheckGroupAsync(BackupRepository stored, BackupInfo backup)
    {
        if (backup.Group.Count == 0)
        {
            return;
        }

        IReadOnlyList<BackupInfo> members;
        try
        {
            members = await stored.GetGroupAsync(backup.Id);
        }
        catch (BackupException)
        {
            world.Count("checked", "incomplete restore point of a group");
            return;
        }

        Instant instant = world.Model.GetInstant(backup);
        bool hasAllVolumes = members
            .Select(static member => member.Volume)
            .Order(StringComparer.Ordinal)
            .SequenceEqual(backup.Group);
        if (!hasAllVolumes || members.Any(member => !ReferenceEquals(world.Model.GetInstant(member), instant)))
        {
            throw new ViolationException("the members of a group are from one instant", backup.Id);
        }

        world.Count("checked", "complete restore point of a group");
    }
}
