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

        foreach (SnapshotWriter writer in _writers)
        {
            writer.Process.Start(writer.RunAsync);
        }

        ScheduleNext(simCluster, random, pool, untilUs);
    }

    /// <summary>Verifies the remaining snapshots and the current state.</summary>
    public void Finish(SimCluster simCluster, long pool)
    {
        foreach (SnapshotModel snapshot in _snapshots.Where(static s => !s.IsRemoved))
        {
            Read(simCluster, pool, snapshot, isLast: true);
        }

        foreach (SnapshotWriter writer in _writers)
        {
            ClientProcess reader = simCluster.AddClient();
            reader.Start(() => VerifyCurrentStateAsync(reader, writer));
        }
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    internal void ReportViolation(string what, string details) => _violations.Add(new Violation(what, details));

    /// <summary>Picks a snapshot that has been read and is not known to have been removed.</summary>
    internal SnapshotModel? PickKnown(SeededRandom random)
    {
        List<SnapshotModel> known = _snapshots.FindAll(static snapshot => snapshot.IsLiveAndKnown);
        return known.Count > 0 ? random.Pick(known) : null;
    }

    private void ScheduleNext(SimCluster simCluster, SeededRandom random, long pool, long untilUs)
    {
        long delayUs = random.NextInRange(0, 2 * meanGapUs);
        simCluster.Events.Schedule(delayUs, () =>
        {
            if (simCluster.Events.NowUs < untilUs)
            {
                RunRandomAction(simCluster, random, pool);
                ScheduleNext(simCluster, random, pool, untilUs);
            }
        });
    }

    /// <summary>Removes some snapshots, reads one, or creates one.</summary>
    private void RunRandomAction(SimCluster simCluster, SeededRandom random, long pool)
    {
        List<SnapshotModel> live = _snapshots.FindAll(static snapshot => !snapshot.IsRemoved);
        bool removes = live.Count >= LiveMax || (live.Count > 0 && random.NextBool(0.25));
        if (removes)
        {
            ClientProcess remover = random.Pick(_writers).Process;
            remover.Start(() => RemoveAsync(remover, pool, PickSubset(random, live)));
            return;
        }

        bool canRead = live.Count > 0 && _reading < ReadersMax;
        if (canRead && random.NextBool(0.5))
        {
            Read(simCluster, pool, random.Pick(live), isLast: false);
            return;
        }

        if (random.NextBool(0.4))
        {
            DelayMapUpdates(simCluster, random);
        }

        SnapshotWriter creator = random.Pick(_writers);
        creator.Process.Start(() => CreateAsync(simCluster, creator, pool, pauses: random.NextBool(0.5)));
    }

    private static List<SnapshotModel> PickSubset(SeededRandom random, List<SnapshotModel> snapshots) =>
        snapshots.FindAll(_ => random.NextBool(0.5));

    /// <summary>
    /// Makes the writers and one OSD learn of the next snapshot late. A writer may then contact that OSD after one that
    /// already knows of the snapshot.
    /// </summary>
    private void DelayMapUpdates(SimCluster simCluster, SeededRandom random)
    {
        foreach (SnapshotWriter writer in _writers)
        {
            BlockMapUpdates(simCluster, random, writer.Process.Address);
        }

        SimOsd osd = random.Pick(simCluster.Osds);
        BlockMapUpdates(simCluster, random, osd.Address);
    }

    private static void BlockMapUpdates(SimCluster simCluster, SeededRandom random, Address address)
    {
        long lengthUs = random.NextInRange(50_000, 1_500_000);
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
            if (pauses)
            {
                var created = await context.CreateSnapshotAsync();
                id = (ulong)created.Id;
            }
            else
            {
                var result = await creator.Process.Client.ExecuteCommandAsync(command);
                id = result.Snapshot;
            }
        }
        catch (CairnException e)
        {
            simCluster.Coverage.Count("path", $"snapshot failed with {e.Status}");
            return;
        }

        simCluster.Coverage.Count("path", pauses ? "snapshot created while paused" : "snapshot created");
        var snapshot = new SnapshotModel(id, acknowledged) { WasPaused = pauses };
        int newestStarted = creator.IsIdle ? creator.States.Count - 1 : creator.States.Count;
        snapshot.NotAfter[creator.Number] = newestStarted;
        _snapshots.Add(snapshot);
    }

    private static async Task RemoveAsync(ClientProcess client, long pool, IReadOnlyList<SnapshotModel> snapshots)
    {
        // From now on, readers may find that these snapshots no longer exist.
        foreach (SnapshotModel snapshot in snapshots)
        {
            snapshot.IsRemoved = true;
        }

        try
        {
            PoolContext context = await client.OpenAsync(pool, Namespace);
            await context.RemoveSnapshotsAsync(snapshots.Select(static snapshot => (long)snapshot.Id));
        }
        catch (CairnException e) when (e is OperationTimeoutException or CommandRefusedException)
        {
            // The monitors have no quorum, or the pool is missing from their map. The snapshots remain, but are no
            // longer read.
        }
    }

    /// <summary>Reads and verifies a snapshot in a new process.</summary>
    /// <param name="isLast">Whether this is the read at the end of the run, which also verifies the listing.</param>
    private void Read(SimCluster simCluster, long pool, SnapshotModel snapshot, bool isLast)
    {
        ClientProcess reader = simCluster.AddClient();
        reader.Start(async () =>
        {
            bool isValid = await ReadAndVerifyAsync(simCluster, reader, snapshot);
            if (isValid)
            {
                await VerifyDiffsAsync(reader, snapshot);
            }

            if (isValid && isLast)
            {
                await VerifyListingAsync(reader, pool, snapshot);
            }

            reader.Kill();
        });
    }

    /// <returns>
    /// False if the snapshot cannot be read or matches no state, in which case it cannot be checked further.
    /// </returns>
    private async Task<bool> ReadAndVerifyAsync(SimCluster simCluster, ClientProcess reader, SnapshotModel snapshot)
    {
        _reading++;
        ObjectValue[]?[] valuesByWriter = await Task.WhenAll(_writers.Select(w => w.ReadAllAsync(reader, snapshot.Id)));
        _reading--;
        if (valuesByWriter.Contains(null))
        {
            return false;
        }

        simCluster.Coverage.Count("path", "snapshot read");
        return Verify(snapshot, valuesByWriter!);
    }

    /// <returns>False if the snapshot matches no state.</returns>
    private bool Verify(SnapshotModel snapshot, ObjectValue[][] valuesByWriter)
    {
        var matches = new StateRange[valuesByWriter.Length];
        foreach (SnapshotWriter writer in _writers)
        {
            ObjectValue[] values = valuesByWriter[writer.Number];
            List<int> states = FindMatchingStates(snapshot, writer, values);
            if (states.Count == 0)
            {
                ReportNoMatchingState(snapshot, writer, values);
                return false;
            }

            matches[writer.Number] = new StateRange(states[0], states[^1]);
        }

        VerifyCausality(snapshot, matches);
        if (snapshot.Values is not null && !AreEqual(snapshot.Values, valuesByWriter))
        {
            ReportViolation("a snapshot is immutable", $"snapshot {snapshot.Id} returned different data on two reads");
        }

        snapshot.Values = valuesByWriter;
        return true;
    }

    private static bool AreEqual(ObjectValue[][] a, ObjectValue[][] b) =>
        a.Zip(b).All(static pair => pair.First.SequenceEqual(pair.Second));

    /// <summary>
    /// Returns the writer's states that the snapshot is allowed to contain, and that have these values.
    /// </summary>
    private static List<int> FindMatchingStates(SnapshotModel snapshot, SnapshotWriter writer, ObjectValue[] values)
    {
        // The state after the last one is that of the in-flight operation.
        int notAfter = snapshot.NotAfter.GetValueOrDefault(writer.Number, int.MaxValue);
        int last = Math.Min(writer.States.Count, notAfter);
        List<int> states = [];
        for (int state = snapshot.NotBefore[writer.Number]; state <= last; state++)
        {
            if (writer.CanMatch(state, values))
            {
                states.Add(state);
            }
        }

        return states;
    }

    private void ReportNoMatchingState(SnapshotModel snapshot, SnapshotWriter writer, ObjectValue[] values)
    {
        int notBefore = snapshot.NotBefore[writer.Number];
        int notAfter = snapshot.NotAfter.GetValueOrDefault(writer.Number, -1);
        ReportViolation(
            "a snapshot is a point in time",
            $"snapshot {snapshot.Id} matches no state of writer {writer.Number} from {notBefore} "
                + $"to {notAfter} (of {writer.States.Count}): it contains {SnapshotWriter.Describe(values)}, "
                + $"and the states are:\n    {writer.DescribeFrom(notBefore)}"
        );
    }

    /// <summary>
    /// Checks that the snapshot includes everything that each writer's included writes had seen of the others.
    /// </summary>
    /// <param name="matches">For each writer, the first and the last state that the snapshot matches.</param>
    private void VerifyCausality(SnapshotModel snapshot, StateRange[] matches)
    {
        foreach (SnapshotWriter writer in _writers)
        {
            int state = matches[writer.Number].First;
            foreach ((int other, int seen) in writer.GetDependencies(state, includeOutOfBand: snapshot.WasPaused))
            {
                if (seen > matches[other].Last)
                {
                    ReportViolation(
                        "a snapshot is causally consistent",
                        $"snapshot {snapshot.Id} has writer {writer.Number} in state {state}, "
                            + $"which had seen state {seen} of writer {other}, "
                            + $"but has that writer in state {matches[other].Last}"
                    );
                }
            }
        }
    }

    /// <summary>Checks the diff that the cluster reports between two snapshots against their contents.</summary>
    private Task VerifyDiffsAsync(ClientProcess reader, SnapshotModel snapshot)
    {
        SnapshotModel? since = _snapshots.FindLast(older => older.Id < snapshot.Id && older.IsLiveAndKnown);
        List<Task> checks = [];
        foreach (SnapshotWriter writer in _writers)
        {
            for (int index = 0; index < writer.Objects.Count; index++)
            {
                checks.Add(VerifyDiffAsync(reader, since, snapshot, writer, index));
            }
        }

        return Task.WhenAll(checks);
    }

    /// <param name="since">The snapshot at which the diff starts, or null to compare with an absent object.</param>
    private async Task VerifyDiffAsync(
        ClientProcess reader,
        SnapshotModel? since,
        SnapshotModel until,
        SnapshotWriter writer,
        int index
    )
    {
        ObjectValue before = since?.Values![writer.Number][index] ?? ObjectValue.Absent;
        ObjectValue after = until.Values![writer.Number][index];
        if (!after.Exists)
        {
            return;
        }

        ObjectId id = writer.Objects[index];
        ulong sinceId = since?.Id ?? 0;
        OsdOpReply reply = await reader.ApplyAsync(
            id.AtSnapshot(until.Id),
            new ListChangedExtentsOp(sinceId, 0, ulong.MaxValue)
        );
        if (reply.Status != OpStatus.Ok || reply.Results.Count != 1)
        {
            return;
        }

        int? offset = FindUnreportedChange(before.Data, after.Data, reply.Results[0]);
        if (offset is not null)
        {
            ReportViolation(
                "a diff includes every change",
                $"{id} differs at offset {offset} between snapshots {sinceId} and {until.Id}, "
                    + "but the diff does not report it"
            );
        }
    }

    /// <summary>Checks that a writer's objects are in its last state, or in that of its in-flight operation.</summary>
    private async Task VerifyCurrentStateAsync(ClientProcess reader, SnapshotWriter writer)
    {
        ObjectValue[]? values = await writer.ReadAllAsync(reader, ObjectId.Head);
        if (values is null)
        {
            return;
        }

        int last = writer.States.Count - 1;
        if (!writer.CanMatch(last, values) && !writer.CanMatch(last + 1, values))
        {
            ReportViolation(
                "no write is lost during snapshots",
                $"writer {writer.Number} last wrote {writer.Describe(last)}, "
                    + $"but the objects contain {SnapshotWriter.Describe(values)}"
            );
        }
    }

    private async Task VerifyListingAsync(ClientProcess reader, long pool, SnapshotModel snapshot)
    {
        SortedSet<string> listed = new(StringComparer.Ordinal);
        PoolContext context = await reader.OpenAsync(pool, Namespace);
        await foreach (ListedObject found in context.AtSnapshot((long)snapshot.Id).ListObjectsAsync())
        {
            listed.Add(found.Name);
        }

        List<string> expected = [];
        foreach (SnapshotWriter writer in _writers)
        {
            ObjectValue[] values = snapshot.Values![writer.Number];
            IEnumerable<ObjectId> existing = writer.Objects.Where((_, index) => values[index].Exists);
            expected.AddRange(existing.Select(static id => id.Name));
        }

        if (!listed.SetEquals(expected))
        {
            ReportViolation(
                "a snapshot lists its objects",
                $"snapshot {snapshot.Id} lists {string.Join(' ', listed)}, "
                    + $"but contains {string.Join(' ', expected)}"
            );
        }
    }

    /// <returns>The offset of the first changed byte that is in none of the reported ranges, or null.</returns>
    private static int? FindUnreportedChange(byte[] before, byte[] after, StepResult reported)
    {
        StoredRange[] ranges = StoredRange.Decode(reported.Data.Span);
        bool IsReported(ulong offset) => ranges.Any(range => offset >= range.Offset && offset < range.End);

        for (int i = 0; i < after.Length; i++)
        {
            int oldByte = i < before.Length ? before[i] : 0;
            if (after[i] != oldByte && !IsReported((ulong)i))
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

        /// <summary>Whether it has been read, and is not known to have been removed.</summary>
        public bool IsLiveAndKnown => !IsRemoved && Values is not null;
    }

    private readonly record struct StateRange(int First, int Last);
}
