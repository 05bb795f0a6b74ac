using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Writers that each change some objects of their own, one operation after the other, while snapshots of all of them are made, read, gone
/// back to and removed. So each writer's past is a line of states, and a snapshot must be one of them: of all objects together, not
/// before what was answered when it was asked for, and not without what a writer had seen of the others.
/// </summary>
public sealed class SnapshotWriters(int writers, int objects, long meanGapUs) : IWorkload, IChecker
{
    public const string Namespace = "kept";

    private const int LiveMax = 6;
    private const int ReadersMax = 3;

    private readonly List<SnapshotWriter> _writers = [];
    private readonly List<Cut> _cuts = [];
    private readonly List<Violation> _found = [];
    private int _reading;

    internal IReadOnlyList<SnapshotWriter> Writers => _writers;

    public void Start(World world, SeededRandom random, long pool, long untilUs)
    {
        for (int i = 0; i < writers; i++)
        {
            _writers.Add(new SnapshotWriter(world, random.Fork(), this, i, pool, objects, untilUs));
        }

        _writers.ForEach(static w => w.Next());
        Plan(world, random, pool, untilUs);
    }

    /// <summary>What is still there must be right, and so must be the present.</summary>
    public void Finish(World world, long pool)
    {
        foreach (Cut cut in _cuts.Where(static c => !c.IsRemoved))
        {
            Read(world, pool, cut, isLast: true);
        }

        foreach (SnapshotWriter writer in _writers)
        {
            SimClient reader = world.AddClient();
            writer.Read(reader, ObjectId.Head, values =>
            {
                if (!writer.MayBe(writer.States.Count - 1, values) && !writer.MayBe(writer.States.Count, values))
                {
                    Tell(
                        "nothing is lost beside snapshots",
                        $"writer {writer.Number} has left {writer.Describe(writer.States.Count - 1)}, "
                        + $"and there is {SnapshotWriter.Describe(values)}");
                }
            });
        }
    }

    public IEnumerable<Violation> Check(World world) => _found;

    internal void Tell(string what, string how) => _found.Add(new Violation(what, how));

    /// <summary>A snapshot that was read and still is there, as far as anybody knows.</summary>
    internal Cut? PickKnown(SeededRandom random) =>
        _cuts.Where(static c => c is { IsRemoved: false, Values: not null }).ToList() is { Count: > 0 } known ? random.Pick(known) : null;

    private void Plan(World world, SeededRandom random, long pool, long untilUs) =>
        world.Events.After(random.Between(0, 2 * meanGapUs), () =>
        {
            if (world.Events.NowUs < untilUs)
            {
                Strike(world, random, pool);
                Plan(world, random, pool, untilUs);
            }
        });

    private void Strike(World world, SeededRandom random, long pool)
    {
        List<Cut> live = [.. _cuts.Where(static c => !c.IsRemoved)];
        if (live.Count > 0 && (live.Count >= LiveMax || random.Chance(0.25)))
        {
            Remove(random.Pick(_writers).Client, pool, [.. live.Where(_ => random.Chance(0.5))]);
        }
        else if (live.Count > 0 && _reading < ReadersMax && random.Chance(0.5))
        {
            Read(world, pool, random.Pick(live), isLast: false);
        }
        else
        {
            if (random.Chance(0.4))
            {
                // Some hear of the snapshot late: writers, and an OSD that they go on to from one that has heard of it.
                _writers.ForEach(w => Deafen(world, w.Client.Address, random.Between(50_000, 1_500_000)));
                Deafen(world, random.Pick(world.Osds).Address, random.Between(50_000, 1_500_000));
            }

            SnapshotWriter by = random.Pick(_writers);
            if (random.Chance(0.5))
            {
                CreatePaused(world, by, pool);
            }
            else
            {
                Create(world, by, pool, static _ => { });
            }
        }
    }

    private static void Deafen(World world, Address who, long lengthUs)
    {
        world.Network.Block(Address.Monitor, who);
        world.Events.After(lengthUs, () => world.Network.Unblock(Address.Monitor, who));
    }

    /// <summary>As the client library does for several writers. A snapshot whose pause did not last is judged as one without.</summary>
    private void CreatePaused(World world, SnapshotWriter by, long pool)
    {
        PgId[] pgs = [.. TakeOver.PgsToAnswer(by.Client.Map, pool)];
        List<(PgId Pg, Eversion Name)> paused = [];
        foreach (PgId pg in pgs)
        {
            by.Client.Ask(pg, new PauseOp([Namespace]), reply =>
            {
                paused.Add((pg, reply.Version));
                if (paused.Count == pgs.Length)
                {
                    Create(world, by, pool, Resume);
                }
            });
        }

        void Resume(Cut cut)
        {
            int stood = 0;
            paused.ForEach(pause => by.Client.Ask(pause.Pg, new ResumeOp([Namespace], pause.Name), reply =>
            {
                if (reply.Status == OpStatus.Ok && ++stood == by.Client.Map.Pools.GetValueOrDefault(pool)?.PgNum)
                {
                    world.Coverage.Count("path", "snapshot made in a pause");
                    cut.WasPaused = true;
                }
            }));
        }
    }

    /// <param name="then">Called when the writer has the snapshot's map.</param>
    private void Create(World world, SnapshotWriter by, long pool, Action<Cut> then)
    {
        int[] answered = [.. _writers.Select(static w => w.States.Count - 1)];
        var command = new Command
        {
            SnapshotCreate = new SnapshotCreate { Namespaces = { new NamespaceName { Pool = pool, Namespace = Namespace } } },
        };
        by.Client.Command(command, result =>
        {
            if (result.Status == CommandStatus.Ok)
            {
                world.Coverage.Count("path", "snapshot made");
                var cut = new Cut(result.Snapshot, answered);
                _cuts.Add(cut);
                WhenMapped(world, by, new Epoch(result.Epoch), () =>
                {
                    cut.NotAfter[by.Number] = by.States.Count - (by.IsIdle ? 1 : 0);
                    then(cut);
                });
            }
        });
    }

    /// <summary>From then on nothing that the client sends may be in the snapshot.</summary>
    private static void WhenMapped(World world, SnapshotWriter by, Epoch epoch, Action then)
    {
        if (by.Client.Map.Epoch >= epoch)
        {
            then();
        }
        else
        {
            world.Events.After(20_000, () => WhenMapped(world, by, epoch, then));
        }
    }

    private static void Remove(SimClient by, long pool, IReadOnlyList<Cut> cuts)
    {
        foreach (Cut cut in cuts)
        {
            cut.IsRemoved = true; // Whoever reads it from now on may find it gone.
        }

        by.Command(
            new Command
            {
                SnapshotRemove = new SnapshotRemove
                {
                    Namespace = new NamespaceName { Pool = pool, Namespace = Namespace }, Snapshots = { cuts.Select(static c => c.Id) },
                },
            },
            static _ => { });
    }

    private void Read(World world, long pool, Cut cut, bool isLast)
    {
        SimClient reader = world.AddClient();
        _reading++;
        int left = _writers.Count;
        var all = new ObjectValue[_writers.Count][];
        foreach (SnapshotWriter writer in _writers)
        {
            writer.Read(reader, cut.Id, values =>
            {
                all[writer.Number] = values;
                if (--left == 0)
                {
                    _reading--;
                    if (Judge(world, cut, all))
                    {
                        Compare(world, reader, pool, cut, isLast);
                    }
                }
            });
        }
    }

    /// <returns>False: it is no instant that there was, and nothing can be said of it.</returns>
    private bool Judge(World world, Cut cut, ObjectValue[][] all)
    {
        world.Coverage.Count("path", "snapshot read");
        var at = new (int First, int Last)[all.Length];
        foreach (SnapshotWriter writer in _writers)
        {
            int[] possible =
            [
                .. Enumerable.Range(0, writer.States.Count + 1)
                    .Where(k => k >= cut.NotBefore[writer.Number] && k <= cut.NotAfter.GetValueOrDefault(writer.Number, int.MaxValue))
                    .Where(k => writer.MayBe(k, all[writer.Number])),
            ];
            if (possible.Length == 0)
            {
                Tell(
                    "a snapshot is one instant",
                    $"snapshot {cut.Id} of writer {writer.Number}, after {cut.NotBefore[writer.Number]} "
                    + $"and up to {cut.NotAfter.GetValueOrDefault(writer.Number, -1)} of its {writer.States.Count} states, "
                    + $"is none of them: {SnapshotWriter.Describe(all[writer.Number])}, "
                    + $"where its states are:\n    {writer.DescribeFrom(cut.NotBefore[writer.Number])}");
                return false;
            }

            at[writer.Number] = (possible[0], possible[^1]);
        }

        foreach (SnapshotWriter writer in _writers)
        {
            foreach (var (other, seen) in writer.SeenBy(at[writer.Number].First, orHeard: cut.WasPaused))
            {
                if (seen > at[other].Last)
                {
                    Tell(
                        "no snapshot has what followed without what it followed from",
                        $"snapshot {cut.Id} has writer {writer.Number} in state {at[writer.Number].First}, "
                        + $"which had seen state {seen} of writer {other}, and has that in state {at[other].Last}");
                }
            }
        }

        if (cut.Values is { } before && before.Zip(all).Any(static v => !v.First.SequenceEqual(v.Second)))
        {
            Tell("a snapshot stays as it is", $"snapshot {cut.Id} was read twice, and differs");
        }

        cut.Values = all;
        return true;
    }

    /// <summary>What the cluster says of the differences between two snapshots, against the snapshots.</summary>
    private void Compare(World world, SimClient reader, long pool, Cut cut, bool isLast)
    {
        Cut? since = _cuts.FindLast(c => c.Id < cut.Id && c is { IsRemoved: false, Values: not null });
        foreach (SnapshotWriter writer in _writers)
        {
            for (int i = 0; i < objects; i++)
            {
                ObjectValue then = since?.Values![writer.Number][i] ?? ObjectValue.Absent, now = cut.Values![writer.Number][i];
                if (!now.Exists)
                {
                    continue;
                }

                ObjectId id = writer.Objects[i];
                reader.Ask(id.At(cut.Id), [new MapChangesOp(since?.Id ?? 0, 0, ulong.MaxValue)], reply =>
                {
                    if (reply.Status == OpStatus.Ok && reply.Results is [{ } result]
                        && UnnamedChange(then.Data, now.Data, result) is { } at)
                    {
                        Tell(
                            "what changed is named",
                            $"{id} differs at {at} between snapshots {since?.Id ?? 0} and {cut.Id}, and nobody says so");
                    }
                });
            }
        }

        if (!isLast)
        {
            return;
        }

        HashSet<ObjectId> listed = [];
        for (uint seed = 0; seed < world.Monitor.Map.Pools[pool].PgNum; seed++)
        {
            bool isLastPg = seed == world.Monitor.Map.Pools[pool].PgNum - 1;
            reader.Ask(new PgId(pool, seed), new ListObjectsOp(null, 1000, Namespace) { Snapshot = cut.Id }, reply =>
            {
                listed.UnionWith(reply.Results.SelectMany(static r => r.Objects));
                cut.PgsListed++;
                if (cut.PgsListed == world.Monitor.Map.Pools[pool].PgNum)
                {
                    ObjectId[] expected =
                        [.. _writers.SelectMany(w => w.Objects.Where((_, i) => cut.Values![w.Number][i].Exists)).Order()];
                    if (!expected.SequenceEqual(listed.Order()))
                    {
                        Tell(
                            "a snapshot lists its objects",
                            $"snapshot {cut.Id} lists {string.Join(' ', listed.Order())}, "
                            + $"and has {string.Join(' ', expected.AsEnumerable())}");
                    }
                }
            });
        }
    }

    private static int? UnnamedChange(byte[] then, byte[] now, StepResult told)
    {
        StoredRange[] ranges = StoredRange.Decode(told.Data.Span);
        for (int i = 0; i < now.Length; i++)
        {
            if (now[i] != (i < then.Length ? then[i] : 0) && !ranges.Any(r => (ulong)i >= r.Offset && (ulong)i < r.End))
            {
                return i;
            }
        }

        return null;
    }

    /// <param name="NotBefore">Of each writer, the state that it had been answered when the snapshot was asked for.</param>
    internal sealed record Cut(ulong Id, int[] NotBefore)
    {
        /// <summary>Of the writer that asked: the newest state that it had begun when it knew of the snapshot.</summary>
        public Dictionary<int, int> NotAfter { get; } = [];

        /// <summary>Every PG was paused while it was made: it has to hold for what writers told each other, too.</summary>
        public bool WasPaused { get; set; }

        public bool IsRemoved { get; set; }

        /// <summary>Of each writer's objects, once they were read.</summary>
        public ObjectValue[][]? Values { get; set; }

        public int PgsListed { get; set; }
    }
}
