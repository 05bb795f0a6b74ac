using System.Buffers.Binary;
using Cairn.Client;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Runs the client library's locks, watches and counters in processes that are frozen and killed. Holders keep writing
/// after they have lost a lock, and watchers are sometimes slower than a notification's timeout.
/// <see cref="LeaseHistory"/> judges the outcome.
/// </summary>
public sealed class LeaseWorkload(int clients, long meanInterruptionUs) : IWorkload, IChecker
{
    private static readonly string[] Names = ["a", "b"];

    private readonly LeaseHistory _history = new();
    private readonly List<ClientProcess> _processes = [];
    private readonly List<(ClientProcess Process, IObjectWatch Watch, LeaseHistory.Watch Record)> _watches = [];
    private SimCluster _cluster = null!;
    private SeededRandom _random = null!;
    private long _untilUs;

    public int Operations => _history.Operations;

    private long NowUs => _cluster.Events.NowUs;

    private bool HasOmap => _cluster.Options.DataShards == 0;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        (_cluster, _random, _untilUs) = (simCluster, random, untilUs);
        _processes.AddRange(Enumerable.Range(0, clients).Select(_ => StartProcess()));
        ScheduleInterruption();
    }

    public void Finish(SimCluster simCluster, long pool)
    {
        ClientProcess auditor = simCluster.AddClient();
        auditor.Start(async () =>
        {
            PoolContext context = await OpenAsync(auditor);
            await auditor.DelayAsync(6_000_000); // Every watcher has noticed by now if it has expired.
            foreach (string name in Names)
            {
                await using IObjectLock last = await context.LockAsync(name); // Dead holders must have expired.
                await NotifyAsync(context, name, TimeSpan.FromSeconds(60), isFinal: true);
                _history.CheckObject(
                    name,
                    await context.ReadAsync(name),
                    HasOmap ? await context.AddOmapAsync(name, "counter", 0) : 0
                );
            }

            _watches.ForEach(static w => w.Process.Start(() => w.Watch.DisposeAsync().AsTask()));
        });
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _history.Check();

    private static Task<PoolContext> OpenAsync(ClientProcess process) => process.Client.OpenPoolAsync("sim");

    private static byte[] Encode(int value) => BitConverter.GetBytes(value);

    private ClientProcess StartProcess()
    {
        ClientProcess process = _cluster.AddClient();
        Repeat(process, 1_000_000, HoldLockAsync);
        Repeat(process, 2_000_000, (_, pool, name) =>
            NotifyAsync(pool, name, TimeSpan.FromMilliseconds(_random.NextInRange(100, 4_000)))
        );
        Repeat(process, 1_500_000, (_, pool, name) => HasOmap ? CountAsync(pool, name) : Task.CompletedTask);
        Repeat(process, 500_000, WatchAsync);
        return process;
    }

    private void Repeat(ClientProcess process, long maxGapUs, Func<ClientProcess, PoolContext, string, Task> run) =>
        process.Start(async () =>
        {
            while (NowUs < _untilUs)
            {
                await process.DelayAsync(_random.NextInRange(1_000, maxGapUs));
                try
                {
                    await run(process, await OpenAsync(process), _random.Pick(Names));
                }
                catch (CairnException e) when (e.IsTransient || e is ObjectNotFoundException)
                {
                    _cluster.Trace($"client.{process.Number}: {e.Message}");
                }
            }
        });

    private void ScheduleInterruption() =>
        _cluster.Events.Schedule(_random.NextInRange(0, 2 * meanInterruptionUs), () =>
        {
            int index = _random.NextBelow(clients);
            ClientProcess process = _processes[index];
            if (NowUs >= _untilUs)
            {
                return;
            }

            ScheduleInterruption();
            if (_random.NextBool(0.25))
            {
                _cluster.Trace($"client.{process.Number}: killed");
                process.Kill();
                _processes[index] = StartProcess();
            }
            else if (!process.IsFrozen)
            {
                _cluster.Trace($"client.{process.Number}: frozen");
                process.Freeze();
                _cluster.Events.Schedule(_random.NextInRange(100_000, 6_000_000), process.Thaw);
            }
        });

    private async Task HoldLockAsync(ClientProcess process, PoolContext pool, string name)
    {
        bool isShared = _random.NextBool(0.3);
        LockOptions options = new()
        {
            Shared = isShared,
            Tag = isShared ? _random.Pick(["x", "x", "y"]) : "",
            AutoRenew = _random.NextBool(0.9),
            Lease = TimeSpan.FromMilliseconds(_random.NextInRange(1_000, _random.NextBool(0.5) ? 2_000 : 12_000)),
        };
        await using IObjectLock? held = await pool.TryLockAsync(name, options);
        if (held is null)
        {
            if (_random.NextBool(0.04) && await pool.ListLocksAsync(name) is [var holder, ..])
            {
                _history.Broken.Add(holder.Id);
                await pool.BreakLockAsync(name, holder.Id);
            }

            return;
        }

        _cluster.Trace($"client.{process.Number}: holds {name} as {held.Id:x16} since {held.FencingToken}, {options}");
        LeaseHistory.Holder record = _history.AddHolder(new(process, name, held, options.Shared ? options.Tag : null));
        for (long left = _random.NextInRange(0, 8); left > 0 && NowUs < _untilUs; left--)
        {
            await process.DelayAsync(_random.NextInRange(1_000, 900_000));
            LeaseHistory.Write write = _history.AddWrite(record);
            try
            {
                write.Version = (
                    await pool.OperateAsync(name, new ObjectOperation().AssertLock(held).Append(Encode(write.Id)))
                ).Version;
            }
            catch (LockLostException)
            {
                write.IsRefused = true;
                _cluster.Coverage.Count("path", "write of a former holder refused");
            }
        }
    }

    private async Task CountAsync(PoolContext pool, string name)
    {
        _history.Increments[name] = _history.Increments.GetValueOrDefault(name) + 1;
        _history.AddSum(name, await pool.AddOmapAsync(name, "counter", 1));
    }

    private async Task NotifyAsync(PoolContext pool, string name, TimeSpan timeout, bool isFinal = false)
    {
        LeaseHistory.Notification sent = _history.AddNotification(name, NowUs, isFinal);
        sent.Result = await pool.NotifyAsync(name, Encode(sent.Id), timeout);
        _cluster.Trace(
            $"notification {sent.Id} on {name}: {sent.Result.Replies.Count} replies, {sent.Result.TimedOut.Count} timed out"
        );
    }

    private async Task WatchAsync(ClientProcess process, PoolContext pool, string name)
    {
        if (_watches.FindIndex(w => w.Process == process && w.Record.Name == name) is >= 0 and var index)
        {
            if (_random.NextBool(0.01))
            {
                (_, IObjectWatch ended, LeaseHistory.Watch old) = _watches[index];
                _watches.RemoveAt(index);
                old.IsEnded = true;
                await ended.DisposeAsync();
            }

            return;
        }

        IObjectWatch watch = await pool.WatchAsync(name, TimeSpan.FromMilliseconds(_random.NextInRange(1_000, 12_000)));
        LeaseHistory.Watch record = _history.AddWatch(process, name, NowUs);
        _watches.Add((process, watch, record));
        _ = ConsumeAsync(watch, record);
    }

    private async Task ConsumeAsync(IObjectWatch watch, LeaseHistory.Watch record)
    {
        try
        {
            await foreach (WatchEvent next in watch)
            {
                int? id = next.IsMissed ? null : BinaryPrimitives.ReadInt32LittleEndian(next.Payload.Span);
                _cluster.Trace($"watch {record.Id}: {(object?)id ?? "missed"}");
                _cluster.Coverage.Count(
                    "path",
                    next.IsMissed ? "notifications reported as missed" : "notification delivered"
                );
                _history.Deliver(record, id, NowUs);
                await record.Process.DelayAsync(
                    _random.NextBool(0.05) && NowUs < _untilUs ? _random.NextInRange(0, 2_000_000) : 0
                );
                next.Acknowledge(Encode(record.Id));
            }
        }
        catch (Exception e)
        {
            _history.Fail("a watch survives", e.ToString());
        }
    }
}
