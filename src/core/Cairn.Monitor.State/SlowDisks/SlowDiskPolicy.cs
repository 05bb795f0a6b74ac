using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.SlowDisks;

/// <summary>
/// Decides what to do about disks that are much slower than their peers. Every write waits for its slowest replica, so
/// one such disk slows all clients down. It is first avoided. If it stays very slow, it is held down until the usual
/// mark-out, or drained if a hold is unsafe. It returns to service when it is fast again.
/// </summary>
/// <remarks>
/// The histories are in the leader's memory, and the decisions are in the map, so a new leader only waits longer.
/// </remarks>
public sealed class SlowDiskPolicy
{
    /// <summary>This spans three reports. The first can take 15 seconds, so a disk is avoided within 30.</summary>
    private const long AvoidAfterMs = 12_000;

    private const long TakeOutAfterMs = 45_000;
    private const long RestoreAfterMs = 60_000;

    /// <summary>
    /// A disk that is slow only under load seems fast as soon as it is out of service. The monitors therefore restore
    /// an OSD at most once in this time.
    /// </summary>
    private const long RestoreIntervalMs = 24 * HourMs;

    /// <summary>A held OSD that has been silent for this long has stopped, and is treated like any OSD that is down.</summary>
    private const long StoppedAfterMs = 30_000;

    /// <summary>Checking whether an OSD's data fits elsewhere can take seconds, so a refusal stands for this long.</summary>
    private const long RecheckIntervalMs = 10_000;

    /// <summary>After a longer gap between evaluations, the reports say nothing about most of it.</summary>
    private const long MaxElapsedMs = 2000;

    private const long HourMs = 3_600_000;

    private readonly Dictionary<OsdId, DiskHistory> _histories = [];
    private readonly Dictionary<DiskHistory, Refusal> _refusals = [];
    private long? _evaluatedAtMs;

    /// <param name="Outlook">What the cluster will do next, as sentences without the final period.</param>
    private sealed record Decision(string Outlook, SlowDiskAction Action = SlowDiskAction.Unspecified);

    private sealed record Refusal(Decision Decision, long AtMs);

    /// <summary>Records the current latencies, and returns what to do now. It is called at least once a second.</summary>
    public SlowDiskPlan Evaluate(SlowDiskInput input)
    {
        UpdateHistories(input);

        SlowDiskSafetyChecker safety = new(input);
        List<Change> changes = [];
        Dictionary<OsdId, string> descriptions = [];
        foreach ((OsdId osd, DiskHistory history) in _histories.OrderBy(static entry => entry.Key))
        {
            OsdState state = input.State.RequireMap().GetOsd(osd)!;
            if (!state.IsSlow)
            {
                if (state.Up && history.SlowMs >= AvoidAfterMs)
                {
                    changes.Add(CreateChange(input, osd, SlowDiskAction.Avoid, history));
                }

                continue;
            }

            Decision decision = Decide(input, safety, osd, history);
            string latency = history.Comparison.Length > 0 ? history.Comparison : "its disk was slow";
            descriptions[osd] = $"{latency}. {decision.Outlook}";
            if (decision.Action != SlowDiskAction.Unspecified)
            {
                changes.Add(CreateChange(input, osd, decision.Action, history));
            }
        }

        return new SlowDiskPlan(changes, descriptions);
    }

    private void UpdateHistories(SlowDiskInput input)
    {
        long elapsedMs = Math.Clamp(input.NowMs - (_evaluatedAtMs ?? input.NowMs), 0, MaxElapsedMs);
        _evaluatedAtMs = input.NowMs;

        OsdMap map = input.State.RequireMap();
        foreach ((OsdId osd, DiskHistory history) in _histories.ToArray())
        {
            OsdState? state = map.GetOsd(osd);
            if (state is null || !history.AppliesTo(state))
            {
                _histories.Remove(osd);
                _refusals.Remove(history);
            }
        }

        Dictionary<OsdId, DiskReading> readings = DiskLatencyComparer.Compare(map, input.Reports);
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is not OsdState state)
            {
                continue;
            }

            OsdId osd = new(id);
            if (!_histories.TryGetValue(osd, out DiskHistory? history))
            {
                history = new DiskHistory(state);
                _histories[osd] = history;
            }

            if (readings.TryGetValue(osd, out DiskReading reading))
            {
                history.Add(reading, elapsedMs);
            }
            else
            {
                history.AddSilence(elapsedMs);
            }
        }
    }

    /// <summary>Decides about an OSD that is marked as slow.</summary>
    private Decision Decide(SlowDiskInput input, SlowDiskSafetyChecker safety, OsdId osd, DiskHistory history)
    {
        long restoredAtMs = input.State.GetOsdRecord(osd).SlowDiskRestoredUnixMs;
        long probationLeftMs = restoredAtMs == 0 ? 0 : restoredAtMs + RestoreIntervalMs - input.NowMs;
        if (history.NormalMs >= RestoreAfterMs && probationLeftMs <= 0)
        {
            return new Decision("It is about to return to normal service", SlowDiskAction.Restore);
        }

        Decision decision = DecideWhileSlow(input, safety, osd, history);
        return decision with { Outlook = $"{decision.Outlook}. {DescribeReturn(history, probationLeftMs)}" };
    }

    private Decision DecideWhileSlow(SlowDiskInput input, SlowDiskSafetyChecker safety, OsdId osd, DiskHistory history)
    {
        OsdState state = input.State.RequireMap().GetOsd(osd)!;
        if (state.SlowDisk == SlowDiskState.Held)
        {
            return DecideWhileHeld(safety, osd, history);
        }

        if (!state.Up)
        {
            return new Decision("It is down");
        }

        if (!state.In && safety.IsDrained(osd))
        {
            return new Decision("It is out, and no PG uses it");
        }

        if (history.VerySlowMs == 0)
        {
            ulong limitMs = DiskLatencyComparer.VerySlowLatencyUs / 1000;
            return new Decision($"Reads avoid it. It will be taken out of service only if it stays above {limitMs} ms");
        }

        if (safety.IsBackfillTarget(osd))
        {
            history.ExcuseVerySlow();
            return new Decision("Reads avoid it. It stays in service while it is being backfilled");
        }

        if (history.VerySlowMs < TakeOutAfterMs)
        {
            long seconds = RoundUp(TakeOutAfterMs - history.VerySlowMs, unitMs: 1000);
            return new Decision($"Reads avoid it. It will be taken out of service in {seconds} s, if that is safe");
        }

        if (_refusals.TryGetValue(history, out Refusal? refusal) && input.NowMs - refusal.AtMs < RecheckIntervalMs)
        {
            return refusal.Decision;
        }

        Decision decision = DecideTakeOut(safety, osd, state);
        if (decision.Action == SlowDiskAction.Unspecified)
        {
            _refusals[history] = new Refusal(decision, input.NowMs);
        }

        return decision;
    }

    private static Decision DecideTakeOut(SlowDiskSafetyChecker safety, OsdId osd, OsdState state)
    {
        string? reasonToKeep = safety.FindReasonToKeep(osd);
        if (reasonToKeep is not null)
        {
            return new Decision($"Reads avoid it, but it is not taken out of service, because {reasonToKeep}");
        }

        string? reasonNotToHold = safety.FindReasonNotToHold(osd);
        if (reasonNotToHold is null)
        {
            return new Decision("It is about to be marked down", SlowDiskAction.Hold);
        }

        return new Decision(
            $"It is being drained. Writes wait for it until that has finished, because {reasonNotToHold}",
            state.In ? SlowDiskAction.Drain : SlowDiskAction.Unspecified
        );
    }

    private static Decision DecideWhileHeld(SlowDiskSafetyChecker safety, OsdId osd, DiskHistory history)
    {
        if (history.SilentMs >= StoppedAfterMs)
        {
            return new Decision("It has stopped reporting", SlowDiskAction.Release);
        }

        if (safety.IsDrained(osd))
        {
            return new Decision("Its data has been recovered on other OSDs", SlowDiskAction.Release);
        }

        string? reason = safety.FindReasonToRelease(osd);
        if (reason is not null)
        {
            return new Decision($"It is about to rejoin, because {reason}", SlowDiskAction.Release);
        }

        return new Decision("It is kept down so that writes do not wait for it, and rejoins at once if a PG needs it");
    }

    private static string DescribeReturn(DiskHistory history, long probationLeftMs)
    {
        if (probationLeftMs > 0)
        {
            long hours = RoundUp(probationLeftMs, HourMs);
            return $"It has been slow before, so it will not return to normal service by itself for {hours} hour(s)";
        }

        if (history.NormalMs > 0)
        {
            long seconds = RoundUp(RestoreAfterMs - history.NormalMs, unitMs: 1000);
            return $"It is fast again, and will return to normal service in {seconds} s";
        }

        return $"It will return to normal service when it has been fast for {RestoreAfterMs / 1000} s";
    }

    private static long RoundUp(long durationMs, long unitMs) => (durationMs + unitMs - 1) / unitMs;

    private static Change CreateChange(SlowDiskInput input, OsdId osd, SlowDiskAction action, DiskHistory history)
    {
        SlowDiskStep step = new()
        {
            Osd = osd.Value,
            CreatedIn = input.State.RequireMap().GetOsd(osd)!.CreatedIn.Value,
            Action = action,
            Reason = $"slow disk: {history.Comparison}",
        };
        Change change = new() { SlowDiskStep = step };

        // Of two destructive changes that were checked against the same state, only the first is applied.
        if (action is SlowDiskAction.Hold or SlowDiskAction.Drain)
        {
            change.CheckedRevision = input.State.SafetyRevision;
        }

        return change;
    }
}
