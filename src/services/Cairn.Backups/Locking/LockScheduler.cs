using Cairn.Backups.Verification;

namespace Cairn.Backups.Locking;

/// <summary>Extends the object locks of each chain when that is due, even if the chain gets no more backups.</summary>
/// <remarks>Two services may run the same pass, which only repeats requests.</remarks>
internal sealed class LockScheduler(BackupCatalog catalog)
{
    private const long RetryDelayMs = TimeSpan.MillisecondsPerMinute;

    private long NowMs => catalog.Time.GetUtcNow().ToUnixTimeMilliseconds();

    public bool IsDue(ChainEntry entry, TargetRecord target)
    {
        if (target.LockRule is null)
        {
            return false;
        }

        // A time that is too far ahead comes from a wrong clock.
        long untilDueMs = entry.Locks.DueUnixMs - NowMs;
        return !target.LockRule.Equals(entry.Locks.Rule)
            || untilDueMs <= 0
            || untilDueMs > LockKeeper.GetIntervalMs(target.LockRule);
    }

    public async Task RunIfStillDueAsync(ChainKey key, TargetRecord target, CancellationToken token)
    {
        if (!IsDue(await catalog.Chains.ReadAsync(key, token), target))
        {
            return;
        }

        LockStatus status = new() { Rule = target.LockRule };
        try
        {
            using BackupRepository repository = await catalog.OpenTargetAsync(key.Target, target, token);
            TimeSpan age = await ExtendAsync(catalog, repository, key, target.LockRule, token);

            status.DueUnixMs = NowMs - (long)age.TotalMilliseconds + LockKeeper.GetIntervalMs(target.LockRule);
            await catalog.Chains.WriteAsync(key, status, token);
        }
        catch (BackupException e)
        {
            status.Error = CheckPolicy.Shorten(e.Message);
            status.DueUnixMs = NowMs + RetryDelayMs;
            await catalog.Chains.WriteAsync(key, status, token);
            throw;
        }
    }

    /// <summary>Extends the locks of a chain if that is due, and has it scrubbed if its data has been changed.</summary>
    /// <returns>The time since the locks were last extended.</returns>
    public static Task<TimeSpan> ExtendAsync(
        BackupCatalog catalog,
        BackupRepository repository,
        ChainKey key,
        LockRule rule,
        CancellationToken token,
        Action? onStep = null
    )
    {
        LockKeeper keeper = repository.CreateLockKeeper(rule);
        keeper.OnStep = onStep ?? keeper.OnStep;
        keeper.OnTamperedAsync = () => catalog.Chains.RequestScrubAsync(key, token);
        return keeper.ExtendIfDueAsync(repository.GetChain(key.Chain), token);
    }
}
