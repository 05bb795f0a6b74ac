using System.Diagnostics;
using Cairn.Cluster.Tests.Harness;
using Cairn.Simulation.Randomness;

namespace Cairn.Cluster.Tests.Soak;

/// <summary>
/// Injects faults into daemons one after another, and heals each after a while. The faults are chosen from a seed, and
/// only a few are active at a time.
/// </summary>
public sealed class FaultPlan(TestCluster cluster, SeededRandom random, int mons, int osds, Action<string> log)
{
    private const int ConcurrentFaultsMax = 3;

    private readonly SortedSet<string> _affected = new(StringComparer.Ordinal);
    private readonly List<PendingHeal> _heals = [];
    private readonly Stopwatch _clock = Stopwatch.StartNew();

    /// <summary>Injects faults until the time is up, then heals everything.</summary>
    public async Task RunAsync(TimeSpan duration, TimeSpan meanGap)
    {
        TimeSpan end = _clock.Elapsed + duration;
        TimeSpan next = _clock.Elapsed + PickGap(meanGap);
        while (_clock.Elapsed < end)
        {
            await HealDueAsync(_clock.Elapsed);
            if (_clock.Elapsed >= next)
            {
                await InjectRandomFaultAsync();
                next = _clock.Elapsed + PickGap(meanGap);
            }

            TimeSpan idle = _heals.Select(static h => h.At).Append(next).Append(end).Min() - _clock.Elapsed;
            if (idle > TimeSpan.Zero)
            {
                await Task.Delay(idle);
            }
        }

        await HealDueAsync(TimeSpan.MaxValue);
        // Restart any daemon that exited on its own, such as an OSD that missed too many epochs, as systemd would.
        await cluster.DevAsync("start", "all");
        // An earlier 'osd in' may have timed out while there was no quorum. Thawed OSDs may not have booted again yet.
        await cluster.CairnAsync(["osd", "in", "--force", .. Enumerable.Range(0, osds).Select(static i => $"{i}")]);
    }

    private async Task InjectRandomFaultAsync()
    {
        if (_affected.Count >= ConcurrentFaultsMax || _affected.Contains("all"))
        {
            return;
        }

        switch (random.NextBelow(16))
        {
            case < 4:
                await KillAsync([PickOsd()], PickDurationMs(12_000));
                break;
            case < 6:
                await KillAsync([PickOsd(), PickOsd()], PickDurationMs(8_000));
                break;
            case 6:
                await KillAsync([.. Enumerable.Range(0, osds).Select(i => $"osd.{i}")], PickDurationMs(3_000));
                break;
            case 7:
                await KillAsync(["all"], PickDurationMs(3_000));
                break;
            case < 11:
                await FreezeAsync(PickOsd(), PickDurationMs(12_000));
                break;
            case 11:
                await FreezeAsync(PickMonitor(), PickDurationMs(5_000));
                break;
            case 12:
                await KillAsync([PickMonitor()], PickDurationMs(8_000));
                break;
            case 13:
                await StopAsync(PickOsd(), PickDurationMs(5_000));
                break;
            default:
                await OutAsync(PickOsd(), PickDurationMs(15_000));
                break;
        }
    }

    private Task KillAsync(IReadOnlyList<string> victims, long durationMs) =>
        InjectAsync(
            victims,
            durationMs,
            "kill",
            names => cluster.DevAsync("kill", [.. names]),
            names => StartAsync(names)
        );

    private Task StopAsync(string victim, long durationMs) =>
        InjectAsync(
            [victim],
            durationMs,
            "stop",
            names => cluster.DevAsync("stop", [.. names]),
            names => StartAsync(names)
        );

    private Task FreezeAsync(string victim, long durationMs) =>
        InjectAsync(
            [victim],
            durationMs,
            "freeze",
            names => cluster.DevAsync("freeze", [.. names]),
            // A daemon that was killed with all the others in the meantime is started instead of thawed.
            async names =>
                await cluster.TryCairnAsync(["dev", "thaw", .. names, "--dir", cluster.DataDirectory])
        );

    private Task OutAsync(string victim, long durationMs) =>
        InjectAsync(
            [victim],
            durationMs,
            "out",
            names => cluster.TryCairnAsync(["osd", "out", .. names]),
            names => cluster.TryCairnAsync(["osd", "in", .. names])
        );

    private Task StartAsync(IEnumerable<string> names) =>
        cluster.CairnAsync(["dev", "start", .. names, "--no-wait", "--dir", cluster.DataDirectory]);

    private async Task InjectAsync(
        IReadOnlyList<string> victims,
        long durationMs,
        string verb,
        Func<IReadOnlyList<string>, Task> inject,
        Func<IReadOnlyList<string>, Task> heal
    )
    {
        string[] fresh = [.. victims.Distinct().Where(v => !_affected.Contains(v))];
        bool takesAll = fresh.Length > 2 || fresh.Contains("all");
        if (fresh.Length == 0 || (takesAll && _affected.Count > 0))
        {
            return;
        }

        _affected.UnionWith(fresh);
        string what = $"{verb} {string.Join(' ', fresh)}";
        log($"{what} for {durationMs} ms");
        await inject(fresh);
        TimeSpan healAt = _clock.Elapsed + TimeSpan.FromMilliseconds(durationMs);
        _heals.Add(new PendingHeal(healAt, what, fresh, heal));
    }

    private async Task HealDueAsync(TimeSpan now)
    {
        PendingHeal[] due = [.. _heals.Where(heal => heal.At <= now).OrderBy(static heal => heal.At)];
        foreach (PendingHeal heal in due)
        {
            log($"healed: {heal.Fault}");
            await heal.RunAsync(heal.Victims);
            _affected.ExceptWith(heal.Victims);
            _heals.Remove(heal);
        }
    }

    private string PickOsd() => $"osd.{random.NextBelow(osds)}";

    private string PickMonitor() => $"mon.{(char)('a' + random.NextBelow(mons))}";

    // Most faults are short, because a daemon that returns before it is missed exercises different paths from one that
    // returns late.
    private long PickDurationMs(long max) =>
        random.NextBool(0.4) ? random.NextInRange(100, 1_500) : random.NextInRange(100, max);

    /// <summary>Returns a time between 20 % and 180 % of the mean.</summary>
    private TimeSpan PickGap(TimeSpan mean) => mean * (0.2 + (1.6 * random.NextInRange(0, 1000) / 1000.0));

    /// <summary>An active fault, and the time and the action that end it.</summary>
    private sealed record PendingHeal(
        TimeSpan At,
        string Fault,
        string[] Victims,
        Func<IReadOnlyList<string>, Task> RunAsync
    );
}
