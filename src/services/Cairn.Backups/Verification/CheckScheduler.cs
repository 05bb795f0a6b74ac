using System.Collections.Concurrent;
using Cairn.Backups.Operations;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;

namespace Cairn.Backups.Verification;

/// <summary>
/// Runs the checks of the backup service, each as an operation whose key keeps other services from repeating it.
/// </summary>
/// <remarks>A check writes its record only at the end. After a kill, it is still due, and starts again.</remarks>
internal sealed class CheckScheduler(BackupCatalog catalog, TimeProvider time)
{
    private static readonly TimeSpan SurveyInterval = TimeSpan.FromHours(1);

    /// <summary>When this process last looked for unknown chains in each target, by the target's name and ID.</summary>
    private readonly ConcurrentDictionary<(string Name, string Id), long> _surveyTimestamps = [];

    private long NowMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>Returns the time between two scrubs of a target, or 0 if it has none.</summary>
    public static long GetPeriodMs(TargetRecord target) =>
        target.HasVerifyPeriodMs ? target.VerifyPeriodMs : (long)BackupCatalog.DefaultVerifyPeriod.TotalMilliseconds;

    public bool IsDue(ChainEntry entry, TargetRecord target) => CheckPolicy.IsDue(entry, GetPeriodMs(target), NowMs);

    public bool IsSurveyDue(string name, TargetRecord target)
    {
        bool hasSurveyed = _surveyTimestamps.TryGetValue((name, target.Id), out long timestamp);
        bool needsAllChains = GetPeriodMs(target) > 0 || target.LockRule is not null;
        return needsAllChains && (!hasSurveyed || time.GetElapsedTime(timestamp) >= SurveyInterval);
    }

    /// <summary>Requests a check of each chain that has no entry, such as one from another cluster or release.</summary>
    /// <param name="known">The chains that have an entry.</param>
    public async Task SurveyAsync(
        string name,
        TargetRecord target,
        IEnumerable<ChainKey> known,
        CancellationToken token
    )
    {
        if (!IsSurveyDue(name, target))
        {
            return;
        }

        // A failure is not retried early, because the target's backups and checks report that it is unreachable.
        _surveyTimestamps[(name, target.Id)] = time.GetTimestamp();
        using BackupRepository repository = await catalog.OpenTargetAsync(name, target, token);
        IEnumerable<string> chains = await repository.ListChainsAsync("backups", token);
        foreach (ChainKey key in chains.Select(chain => ChainKey.Of(name, target, chain)).Except(known))
        {
            await catalog.Chains.RequestCheckAsync(key, token);
        }
    }

    /// <summary>Checks a chain and records the result, unless that is running elsewhere or has just been done.</summary>
    public async Task RunIfStillDueAsync(ChainKey key, TargetRecord target, CancellationToken token)
    {
        ChainEntry entry = await catalog.Chains.ReadAsync(key, token);
        if (!IsDue(entry, target))
        {
            return;
        }

        OperationRun? run = await catalog.TryStartAsync(BackupRequests.ForCheck(key, target), token);
        if (run is null)
        {
            return;
        }

        // The status reports a failure, and the check is repeated. A failed operation would be a second warning.
        run.ClassifyError = static _ => OperationPhase.Aborted;
        long startedMs = NowMs;
        try
        {
            await run.RunAsync(stopping => CheckAsync(entry, target, run, stopping), token);
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.OperationCanceled)
        {
            // A user who cancels a check also skips the scrub of this period.
            ChainRecord skipped = new(entry.Record)
            {
                ServedRequest = entry.Request,
                ServedScrubRequest = entry.ScrubRequest,
                ScrubbedUnixMs = NowMs,
            };
            skipped.RepeatUnixMs = CheckPolicy.GetRepeatTimeMs(startedMs, NowMs);
            await catalog.Chains.WriteAsync(key, skipped, token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            ChainRecord failed = new(entry.Record) { Error = CheckPolicy.Shorten(e.Message) };
            failed.RepeatUnixMs = CheckPolicy.GetRetryTimeMs(startedMs, NowMs);
            await catalog.Chains.WriteAsync(key, failed, token);
            throw;
        }
    }

    private async Task CheckAsync(ChainEntry entry, TargetRecord target, OperationRun run, CancellationToken token)
    {
        long startedMs = NowMs;
        bool isScrubDue = CheckPolicy.IsScrubDue(entry, GetPeriodMs(target), startedMs);

        using BackupRepository repository = await catalog.OpenTargetAsync(entry.Key.Target, target, token);
        BackupChain chain = repository.GetChain(entry.Key.Chain);
        chain.OnStep = run.ReportStep;
        VerificationProgress progress = new(caller: null, run.Report);
        ChainRecord record = await ChainCheck.RunAsync(chain, entry.Record, isScrubDue, progress, token);

        record.ServedRequest = entry.Request;
        record.ListedRequest = entry.Request;
        record.ServedScrubRequest = entry.ScrubRequest;
        record.ScrubbedUnixMs = isScrubDue ? NowMs : entry.Record.ScrubbedUnixMs;
        record.RepeatUnixMs = CheckPolicy.GetRepeatTimeMs(startedMs, NowMs);
        await catalog.Chains.WriteAsync(entry.Key, record, token);

        int damaged = record.DamagedBackups.Count;
        run.Outcome = damaged == 0 ? $"the backups of {record.Volume} are intact" : $"{damaged} backup(s) are damaged";
    }
}
