using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Writers that each write sequentially to their own objects while snapshots of all objects are created, read, restored
/// and removed. Each writer's history is therefore a sequence of states, and a snapshot must match one of them for all
/// objects together. It must include everything acknowledged before it was requested, and everything that an included
/// write had seen of other writers.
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

        _writers.ForEach(static w => w.Process.Start(w.RunAsync));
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
            ClientProcess reader = simCluster.AddClient();
            reader.Start(async () =>
            {
                if (
                    await writer.ReadAllAsync(reader, ObjectId.Head) is { } values
                    && !writer.CanMatch(writer.States.Count - 1, values)
                    && !writer.CanMatch(writer.States.Count, values)
                )
                {
                    ReportViolation(
                        "no write is lost during snapshots",
                        $"writer {writer.Number} last wrote {writer.Describe(writer.States.Count - 1)}, "
                            + $"but the objects contain {SnapshotWriter.Describe(values)}"
                    );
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
            ClientProcess remover = random.Pick(_writers).Process;
            remover.Start(() => RemoveAsync(remover, pool, [.. live.Where(_ => random.NextBool(0.5))]));
        }
        else if (live.Count > 0 && _reading < ReadersMax && random.NextBool(0.5))
        {
            Read(simCluster, pool, random.Pick(live), isLast: false);
        }
        else
        {
            if (random.NextBool(0.4))
            {
                // Some learn of the snapshot late: the writers, and an OSD that they contact after one that already
                // knows of it.
                _writers.ForEach(w =>
                    BlockMapUpdates(simCluster, w.Process.Address, random.NextInRange(50_000, 1_500_000))
                );
                BlockMapUpdates(
                    simCluster,
                    random.Pick(simCluster.Osds).Address,
                    random.NextInRange(50_000, 1_500_000)
                );
            }

            SnapshotWriter creator = random.Pick(_writers);
            creator.Process.Start(() => CreateAsync(simCluster, creator, pool, pauses: random.NextBool(0.5)));
        }
    }

    private static void BlockMapUpdates(SimCluster simCluster, Address address, long lengthUs)
    {
        simCluster.Network.Block(Address.Monitor, address);
        simCluster.Events.Schedule(lengthUs, () => simCluster.Network.Unblock(Address.Monitor, address));
    }

    /// <param name="pauses">
    /// Whether to use the library's coordinator, which pauses the PGs. Otherwise only the monitors are involved, as for
    /// a single writer.
    /// </param>
    private async Task CreateAsync(SimCluster simCluster, SnapshotWriter creator, long pool, bool pauses)
    {
        int[] acknowledged = [.. _writers.Select(static w => w.States.Count - 1)];
        PoolContext context = await creator.Process.OpenAsync(pool, Namespace);
        var command = new Command { SnapshotCreate = new SnapshotCreate { Namespaces = { context.WireName } } };
        ulong id;
        try
        {
            id = pauses
                ? (ulong)(await context.CreateSnapshotAsync()).Id
                : (await creator.Process.Client.ExecuteCommandAsync(command)).Snapshot;
        }
        catch (CairnException e)
        {
            simCluster.Coverage.Count("path", $"snapshot failed with {e.Status}");
            return;
        }

        simCluster.Coverage.Count("path", pauses ? "snapshot created while paused" : "snapshot created");
        var snapshotModel = new SnapshotModel(id, acknowledged) { WasPaused = pauses };
        snapshotModel.NotAfter[creator.Number] = creator.States.Count - (creator.IsIdle ? 1 : 0);
        _snapshots.Add(snapshotModel);
    }

    private static async Task RemoveAsync(ClientProcess client, long pool, IReadOnlyList<SnapshotModel> snapshots)
    {
        foreach (SnapshotModel snapshotModel in snapshots)
        {
            snapshotModel.IsRemoved = true; // From now on, readers may find that it no longer exists.
        }

        try
        {
            await (await client.OpenAsync(pool, Namespace)).RemoveSnapshotsAsync(
                snapshots.Select(static c => (long)c.Id)
            );
        }
        catch (CairnException e) when (e is OperationTimeoutException or CommandRefusedException)
        {
            // The monitors have no quorum, or the pool is missing from their map. The snapshots remain, but are no
            // longer read.
        }
    }

    private void Read(SimCluster simCluster, long pool, SnapshotModel snapshotModel, bool isLast)
    {
        ClientProcess reader = simCluster.AddClient();
        reader.Start(async () =>
        {
            _reading++;
            ObjectValue[]?[] all = await Task.WhenAll(_writers.Select(w => w.ReadAllAsync(reader, snapshotModel.Id)));
            _reading--;
            if (!all.Contains(null) && Verify(simCluster, snapshotModel, all!))
            {
                await VerifyDiffsAsync(reader, snapshotModel);
                if (isLast)
                {
                    await VerifyListingAsync(reader, pool, snapshotModel);
                }
            }

            reader.Kill();
        });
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
                .. Enumerable
                    .Range(0, writer.States.Count + 1)
                    .Where(k =>
                        k >= snapshotModel.NotBefore[writer.Number]
                        && k <= snapshotModel.NotAfter.GetValueOrDefault(writer.Number, int.MaxValue)
                    )
                    .Where(k => writer.CanMatch(k, all[writer.Number])),
            ];
            if (possible.Length == 0)
            {
                ReportViolation(
                    "a snapshot is a point in time",
                    $"snapshot {snapshotModel.Id} matches no state of writer {writer.Number} from {snapshotModel.NotBefore[writer.Number]} "
                        + $"to {snapshotModel.NotAfter.GetValueOrDefault(writer.Number, -1)} (of {writer.States.Count}): it contains "
                        + $"{SnapshotWriter.Describe(all[writer.Number])}, "
                        + $"and the states are:\n    {writer.DescribeFrom(snapshotModel.NotBefore[writer.Number])}"
                );
                return false;
            }

            at[writer.Number] = (possible[0], possible[^1]);
        }

        foreach (SnapshotWriter writer in _writers)
        {
            foreach (
                var (other, seen) in writer.GetDependencies(
                    at[writer.Number].First,
                    includeOutOfBand: snapshotModel.WasPaused
                )
            )
            {
                if (seen > at[other].Last)
                {
                    ReportViolation(
                        "a snapshot is causally consistent",
                        $"snapshot {snapshotModel.Id} has writer {writer.Number} in state {at[writer.Number].First}, "
                            + $"which had seen state {seen} of writer {other}, but has that writer in state {at[other].Last}"
                    );
                }
            }
        }

        if (snapshotModel.Values is { } before && before.Zip(all).Any(static v => !v.First.SequenceEqual(v.Second)))
        {
            ReportViolation(
                "a snapshot is immutable",
                $"snapshot {snapshotModel.Id} returned different data on two reads"
            );
        }

        snapshotModel.Values = all;
        return true;
    }

    /// <summary>Checks the diff that the cluster reports between two snapshots against their contents.</summary>
    private Task VerifyDiffsAsync(ClientProcess reader, SnapshotModel snapshotModel)
    {
        SnapshotModel? since = _snapshots.FindLast(c =>
            c.Id < snapshotModel.Id && c is { IsRemoved: false, Values: not null }
        );
        return Task.WhenAll(
            _writers.SelectMany(writer =>
                writer.Objects.Select(
                    async (id, i) =>
                    {
                        ObjectValue then = since?.Values![writer.Number][i] ?? ObjectValue.Absent,
                            now = snapshotModel.Values![writer.Number][i];
                        if (!now.Exists)
                        {
                            return;
                        }

                        OsdOpReply reply = await reader.ApplyAsync(
                            id.AtSnapshot(snapshotModel.Id),
                            new ListChangedExtentsOp(since?.Id ?? 0, 0, ulong.MaxValue)
                        );
                        if (
                            reply is { Status: OpStatus.Ok, Results: [{ } result] }
                            && FindUnreportedChange(then.Data, now.Data, result) is { } at
                        )
                        {
                            ReportViolation(
                                "a diff includes every change",
                                $"{id} differs at offset {at} between snapshots {since?.Id ?? 0} and {snapshotModel.Id}, "
                                    + "but the diff does not report it"
                            );
                        }
                    }
                )
            )
        );
    }

    private async Task VerifyListingAsync(ClientProcess reader, long pool, SnapshotModel snapshotModel)
    {
        SortedSet<string> listed = new(StringComparer.Ordinal);
        PoolContext context = await reader.OpenAsync(pool, Namespace);
        await foreach (ListedObject found in context.AtSnapshot((long)snapshotModel.Id).ListObjectsAsync())
        {
            listed.Add(found.Name);
        }

        string[] expected =
        [
            .. _writers
                .SelectMany(w => w.Objects.Where((_, i) => snapshotModel.Values![w.Number][i].Exists))
                .Select(static o => o.Name),
        ];
        if (!listed.SetEquals(expected))
        {
            ReportViolation(
                "a snapshot lists its objects",
                $"snapshot {snapshotModel.Id} lists {string.Join(' ', listed)}, but contains {string.Join(' ', expected)}"
            );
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

    /// <param name="NotBefore">
    /// For each writer, the newest state that had been acknowledged when the snapshot was requested.
    /// </param>
    internal sealed record SnapshotModel(ulong Id, int[] NotBefore)
    {
        /// <summary>
        /// For the writer that requested the snapshot, the newest state that it had started when it learned of the
        /// snapshot.
        /// </summary>
        public Dictionary<int, int> NotAfter { get; } = [];

        /// <summary>
        /// Whether every PG was paused while it was created, in which case it must also respect out-of-band
        /// dependencies between writers.
        /// </summary>
        public bool WasPaused { get; init; }

        public bool IsRemoved { get; set; }

        /// <summary>The values of each writer's objects, once they have been read.</summary>
        public ObjectValue[][]? Values { get; set; }
    }
}
