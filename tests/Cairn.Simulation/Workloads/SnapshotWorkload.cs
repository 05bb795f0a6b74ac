using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Writers that each write sequentially to their own objects while snapshots of all objects are created, read, restored and removed. Each
/// writer's history is therefore a sequence of states, and a snapshot must match one of them for all objects together. It must include
/// everything acknowledged before it was requested, and everything that an included write had seen of other writers.
/// </summary>
public sealed class SnapshotWorkload(int writers, int objects, long meanGapUs) : IWorkload, IChecker
{
    public const string Namespace = "kept";

    private const int LiveMax = 6;
    private const int ReadersMax = 3;

    private readonly List<SnapshotWriter> _writers = [];
    private readonly List<SnapshotModel> _snapshots = [];
    private readonly List<Violation> _violations = [];
    private int _reading;

    internal IReadOnlyList<SnapshotWriter> Writers => _writers;

    public void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        for (int i = 0; i < writers; i++)
        {
            _writers.Add(new SnapshotWriter(simCluster, random.Fork(), this, i, pool, objects, untilUs));
        }

        _writers.ForEach(static w => w.Next());
        ScheduleNext(simCluster, random, pool, untilUs);
    }

    /// <summary>Verifies the remaining snapshots and the current state.</summary>
    public void Finish(SimCluster simCluster, long pool)
    {
        foreach (SnapshotModel snapshotModel in _snapshots.Where(static c => !c.IsRemoved))
        {
            Read(simCluster, pool, snapshotModel, isLast: true);
        }

        foreach (SnapshotWriter writer in _writers)
        {
            SimClient reader = simCluster.AddClient();
            writer.Read(reader, ObjectId.Head, values =>
            {
                if (!writer.CanMatch(writer.States.Count - 1, values) && !writer.CanMatch(writer.States.Count, values))
                {
                    ReportViolation(
                        "no write is lost during snapshots",
                        $"writer {writer.Number} last wrote {writer.Describe(writer.States.Count - 1)}, "
                        + $"but the objects contain {SnapshotWriter.Describe(values)}");
                }
            });
        }
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    internal void ReportViolation(string what, string details) => _violations.Add(new Violation(what, details));

    /// <summary>Picks a snapshot that has been read and is not known to have been removed.</summary>
    internal SnapshotModel? PickKnown(SeededRandom random) =>
        _snapshots.Where(static c => c is { IsRemoved: false, Values: not null }).ToList() is { Count: > 0 } known
            ? random.Pick(known)
            : null;

    private void ScheduleNext(SimCluster simCluster, SeededRandom random, long pool, long untilUs) =>
        simCluster.Events.Schedule(random.NextInRange(0, 2 * meanGapUs), () =>
        {
            if (simCluster.Events.NowUs < untilUs)
            {
                RunRandomAction(simCluster, random, pool);
                ScheduleNext(simCluster, random, pool, untilUs);
            }
        });

    private void RunRandomAction(SimCluster simCluster, SeededRandom random, long pool)
    {
        List<SnapshotModel> live = [.. _snapshots.Where(static c => !c.IsRemoved)];
        if (live.Count > 0 && (live.Count >= LiveMax || random.NextBool(0.25)))
        {
            Remove(random.Pick(_writers).Client, pool, [.. live.Where(_ => random.NextBool(0.5))]);
        }
        else if (live.Count > 0 && _reading < ReadersMax && random.NextBool(0.5))
        {
            Read(simCluster, pool, random.Pick(live), isLast: false);
        }
        else
        {
            if (random.NextBool(0.4))
            {
                // Some learn of the snapshot late: the writers, and an OSD that they contact after one that already knows of it.
                _writers.ForEach(w => BlockMapUpdates(simCluster, w.Client.Address, random.NextInRange(50_000, 1_500_000)));
                BlockMapUpdates(simCluster, random.Pick(simCluster.Osds).Address, random.NextInRange(50_000, 1_500_000));
            }

            SnapshotWriter creator = random.Pick(_writers);
            if (random.NextBool(0.5))
            {
                CreatePaused(simCluster, creator, pool);
            }
            else
            {
                Create(simCluster, creator, pool, static _ => { });
            }
        }
    }

    private static void BlockMapUpdates(SimCluster simCluster, Address address, long lengthUs)
    {
        simCluster.Network.Block(Address.Monitor, address);
        simCluster.Events.Schedule(lengthUs, () => simCluster.Network.Unblock(Address.Monitor, address));
    }

    /// <summary>
    /// Creates a snapshot as the client library does for several writers. If the pause did not hold, the snapshot is checked like an
    /// unpaused one.
    /// </summary>
    private void CreatePaused(SimCluster simCluster, SnapshotWriter creator, long pool)
    {
        PgId[] pgs = [.. TakeoverProtocol.GetBarrierPgs(creator.Client.Map, pool)];
        List<(PgId Pg, Eversion Name)> paused = [];
        foreach (PgId pg in pgs)
        {
            creator.Client.SendUnchecked(pg, new PauseOp([Namespace]), reply =>
            {
                paused.Add((pg, reply.Version));
                if (paused.Count == pgs.Length)
                {
                    Create(simCluster, creator, pool, Resume);
                }
            });
        }

        void Resume(SnapshotModel snapshotModel)
        {
            int intactPauses = 0;
            paused.ForEach(pause => creator.Client.SendUnchecked(pause.Pg, new ResumeOp([Namespace], pause.Name), reply =>
            {
                if (reply.Status == OpStatus.Ok && ++intactPauses == creator.Client.Map.Pools.GetValueOrDefault(pool)?.PgNum)
                {
                    simCluster.Coverage.Count("path", "snapshot created while paused");
                    snapshotModel.WasPaused = true;
                }
            }));
        }
    }

    /// <param name="then">Called when the writer has the snapshot's map.</param>
    private void Create(SimCluster simCluster, SnapshotWriter creator, long pool, Action<SnapshotModel> then)
    {
        int[] acknowledged = [.. _writers.Select(static w => w.States.Count - 1)];
        var command = new Command
        {
            SnapshotCreate = new SnapshotCreate { Namespaces = { new NamespaceName { Pool = pool, Namespace = Namespace } } },
        };
        creator.Client.Command(command, result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                simCluster.Coverage.Count("path", "snapshot created");
                var snapshotModel = new SnapshotModel(result.Snapshot, acknowledged);
                _snapshots.Add(snapshotModel);
                WaitForMap(simCluster, creator, new Epoch(result.Epoch), () =>
                {
                    snapshotModel.NotAfter[creator.Number] = creator.States.Count - (creator.IsIdle ? 1 : 0);
                    then(snapshotModel);
                });
            }
        });
    }

    /// <summary>Waits until the client has the map. From then on, nothing that it sends may be in the snapshot.</summary>
    private static void WaitForMap(SimCluster simCluster, SnapshotWriter creator, Epoch epoch, Action then)
    {
        if (creator.Client.Map.Epoch >= epoch)
        {
            then();
        }
        else
        {
            simCluster.Events.Schedule(20_000, () => WaitForMap(simCluster, creator, epoch, then));
        }
    }

    private static void Remove(SimClient client, long pool, IReadOnlyList<SnapshotModel> snapshots)
    {
        foreach (SnapshotModel snapshotModel in snapshots)
        {
            snapshotModel.IsRemoved = true; // From now on, readers may find that it no longer exists.
        }

        client.Command(
            new Command
            {
                SnapshotRemove = new SnapshotRemove
                {
                    Namespace = new NamespaceName { Pool = pool, Namespace = Namespace },
                    Snapshots = { snapshots.Select(static c => c.Id) },
                },
            },
            static _ => { });
    }

    private void Read(SimCluster simCluster, long pool, SnapshotModel snapshotModel, bool isLast)
    {
        SimClient reader = simCluster.AddClient();
        _reading++;
        int left = _writers.Count;
        var all = new ObjectValue[_writers.Count][];
        foreach (SnapshotWriter writer in _writers)
        {
            writer.Read(reader, snapshotModel.Id, values =>
            {
                all[writer.Number] = values;
                if (--left == 0)
                {
                    _reading--;
                    if (Verify(simCluster, snapshotModel, all))
                    {
                        VerifyDiff(simCluster, reader, pool, snapshotModel, isLast);
                    }
                }
            });
        }
    }

    /// <returns>False if the snapshot matches no state, in which case it cannot be checked further.</returns>
    private bool Verify(SimCluster simCluster, SnapshotModel snapshotModel, ObjectValue[][] all)
    {
        simCluster.Coverage.Count("path", "snapshot read");
        var at = new (int First, int Last)[all.Length];
        foreach (SnapshotWriter writer in _writers)
        {
            int[] possible =
            [
                .. Enumerable.Range(0, writer.States.Count + 1)
                    .Where(k => k >= snapshotModel.NotBefore[writer.Number]
                        && k <= snapshotModel.NotAfter.GetValueOrDefault(writer.Number, int.MaxValue))
                    .Where(k => writer.CanMatch(k, all[writer.Number])),
            ];
            if (possible.Length == 0)
            {
                ReportViolation(
                    "a snapshot is a point in time",
                    $"snapshot {snapshotModel.Id} matches no state of writer {writer.Number} from {snapshotModel.NotBefore[writer.Number]} "
                    + $"to {snapshotModel.NotAfter.GetValueOrDefault(writer.Number, -1)} (of {writer.States.Count}): it contains "
                    + $"{SnapshotWriter.Describe(all[writer.Number])}, "
                    + $"and the states are:\n    {writer.DescribeFrom(snapshotModel.NotBefore[writer.Number])}");
                return false;
            }

            at[writer.Number] = (possible[0], possible[^1]);
        }

        foreach (SnapshotWriter writer in _writers)
        {
            foreach (var (other, seen) in writer.GetDependencies(at[writer.Number].First, includeOutOfBand: snapshotModel.WasPaused))
            {
                if (seen > at[other].Last)
                {
                    ReportViolation(
                        "a snapshot is causally consistent",
                        $"snapshot {snapshotModel.Id} has writer {writer.Number} in state {at[writer.Number].First}, "
                        + $"which had seen state {seen} of writer {other}, but has that writer in state {at[other].Last}");
                }
            }
        }

        if (snapshotModel.Values is { } before && before.Zip(all).Any(static v => !v.First.SequenceEqual(v.Second)))
        {
            ReportViolation("a snapshot is immutable", $"snapshot {snapshotModel.Id} returned different data on two reads");
        }

        snapshotModel.Values = all;
        return true;
    }

    /// <summary>Checks the diff that the cluster reports between two snapshots against their contents.</summary>
    private void VerifyDiff(SimCluster simCluster, SimClient reader, long pool, SnapshotModel snapshotModel, bool isLast)
    {
        SnapshotModel? since = _snapshots.FindLast(c => c.Id < snapshotModel.Id && c is { IsRemoved: false, Values: not null });
        foreach (SnapshotWriter writer in _writers)
        {
            for (int i = 0; i < objects; i++)
            {
                ObjectValue then = since?.Values![writer.Number][i] ?? ObjectValue.Absent, now = snapshotModel.Values![writer.Number][i];
                if (!now.Exists)
                {
                    continue;
                }

                ObjectId id = writer.Objects[i];
                reader.SendUnchecked(id.AtSnapshot(snapshotModel.Id), [new MapChangedExtentsOp(since?.Id ?? 0, 0, ulong.MaxValue)], reply =>
                {
                    if (reply.Status == OpStatus.Ok && reply.Results is [{ } result]
                        && FindUnreportedChange(then.Data, now.Data, result) is { } at)
                    {
                        ReportViolation(
                            "a diff includes every change",
                            $"{id} differs at offset {at} between snapshots {since?.Id ?? 0} and {snapshotModel.Id}, "
                            + "but the diff does not report it");
                    }
                });
            }
        }

        if (!isLast)
        {
            return;
        }

        HashSet<ObjectId> listed = [];
        for (uint seed = 0; seed < simCluster.Monitor.Map.Pools[pool].PgNum; seed++)
        {
            bool isLastPg = seed == simCluster.Monitor.Map.Pools[pool].PgNum - 1;
            reader.SendUnchecked(new PgId(pool, seed), new ListObjectsOp(null, 1000, Namespace) { Snapshot = snapshotModel.Id }, reply =>
            {
                listed.UnionWith(reply.Results.SelectMany(static r => r.Objects));
                snapshotModel.PgsListed++;
                if (snapshotModel.PgsListed == simCluster.Monitor.Map.Pools[pool].PgNum)
                {
                    ObjectId[] expected =
                        [.. _writers.SelectMany(w => w.Objects.Where((_, i) => snapshotModel.Values![w.Number][i].Exists)).Order()];
                    if (!expected.SequenceEqual(listed.Order()))
                    {
                        ReportViolation(
                            "a snapshot lists its objects",
                            $"snapshot {snapshotModel.Id} lists {string.Join(' ', listed.Order())}, "
                            + $"but contains {string.Join(' ', expected.AsEnumerable())}");
                    }
                }
            });
        }
    }

    private static int? FindUnreportedChange(byte[] then, byte[] now, StepResult reported)
    {
        StoredRange[] ranges = StoredRange.Decode(reported.Data.Span);
        for (int i = 0; i < now.Length; i++)
        {
            if (now[i] != (i < then.Length ? then[i] : 0) && !ranges.Any(r => (ulong)i >= r.Offset && (ulong)i < r.End))
            {
                return i;
            }
        }

        return null;
    }

    /// <param name="NotBefore">For each writer, the newest state that had been acknowledged when the snapshot was requested.</param>
    internal sealed record SnapshotModel(ulong Id, int[] NotBefore)
    {
        /// <summary>
        /// For the writer that requested the snapshot, the newest state that it had started when it learned of the snapshot.
        /// </summary>
        public Dictionary<int, int> NotAfter { get; } = [];

        /// <summary>
        /// Whether every PG was paused while it was created, in which case it must also respect out-of-band dependencies between writers.
        /// </summary>
        public bool WasPaused { get; set; }

        public bool IsRemoved { get; set; }

        /// <summary>The values of each writer's objects, once they have been read.</summary>
        public ObjectValue[][]? Values { get; set; }

        public int PgsListed { get; set; }
    }
}
