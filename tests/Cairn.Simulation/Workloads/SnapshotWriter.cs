using System.Globalization;
using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Writes sequentially to objects that no other client writes to, so it knows every combined state that they have had.
/// </summary>
internal sealed class SnapshotWriter
{
    private const int DataMax = 48;

    private readonly SimCluster _simCluster;
    private readonly SeededRandom _random;
    private readonly SnapshotWorkload _workload;
    private readonly long _untilUs;
    private readonly List<State> _states;
    private readonly SortedDictionary<int, int> _outOfBand = [];
    private int _values;

    /// <summary>The state of the objects if the in-flight operation is applied, or null if there is none.</summary>
    private State? _next;

    public SnapshotWriter(
        SimCluster simCluster,
        SeededRandom random,
        SnapshotWorkload workload,
        int number,
        long pool,
        int objects,
        long untilUs
    )
    {
        (_simCluster, _random, _workload, Number, _untilUs) = (simCluster, random, workload, number, untilUs);
        Process = simCluster.AddClient();
        Objects =
        [
            .. Enumerable
                .Range(0, objects)
                .Select(i => new ObjectId(
                    pool,
                    SnapshotWorkload.Namespace,
                    string.Create(CultureInfo.InvariantCulture, $"w{number}-{i}")
                )),
        ];
        _states = [new State([.. Objects.Select(static _ => ObjectValue.Absent)], new SortedDictionary<int, int>())];
    }

    public int Number { get; }

    public ClientProcess Process { get; }

    public IReadOnlyList<ObjectId> Objects { get; }

    public IReadOnlyList<State> States => _states;

    public bool IsIdle => _next is null;

    /// <summary>
    /// Whether the objects can have these values in a state. The state after the last one is that of the in-flight
    /// operation.
    /// </summary>
    public bool CanMatch(int state, ObjectValue[] values) =>
        (state < _states.Count ? _states[state] : _next) is { } found && found.Values.SequenceEqual(values);

    /// <summary>Returns the newest states of other writers that this writer had seen by then.</summary>
    /// <param name="includeOutOfBand">Whether to include the states that it learned of out of band.</param>
    public IEnumerable<KeyValuePair<int, int>> GetDependencies(int state, bool includeOutOfBand)
    {
        State then = state < _states.Count ? _states[state] : _next!;
        return includeOutOfBand ? then.Seen.Concat(then.OutOfBand) : then.Seen;
    }

    public string Describe(int state) => Describe(_states[state].Values);

    public string DescribeFrom(int first) =>
        string.Join(
            "\n    ",
            _states.Skip(first).Append(_next).OfType<State>().Select((s, i) => $"{first + i}: {Describe(s.Values)}")
        );

    public static string Describe(ObjectValue[] values) =>
        string.Join(
            " | ",
            values.Select(static v =>
                v.Exists
                    ? $"{Encoding.ASCII.GetString(v.Data).Replace('\0', '.')}{(v.Mark is null ? "" : $" ({v.Mark})")}"
                    : "-"
            )
        );

    /// <returns>
    /// All objects as of the snapshot, or null if they cannot be read, for example because it was removed.
    /// </returns>
    public async Task<ObjectValue[]?> ReadAllAsync(ClientProcess reader, ulong snapshot)
    {
        OsdOpReply[] replies = await Task.WhenAll(Objects.Select(id => ReadAsync(reader, id.AtSnapshot(snapshot))));
        return replies.All(static r => r.Status is OpStatus.Ok or OpStatus.NotFound)
            ? [.. replies.Select(ToObjectValue)]
            : null;
    }

    /// <summary>Writes until the time is up, or until a write is interrupted, which then remains in flight.</summary>
    public async Task RunAsync()
    {
        while (_simCluster.Events.NowUs < _untilUs)
        {
            IReadOnlyList<SnapshotWriter> writers = _workload.Writers;
            if (_random.NextBool(0.15) && writers.Count > 1)
            {
                await ReadFromOtherWriterAsync(
                    writers[(Number + 1 + _random.NextBelow(writers.Count - 1)) % writers.Count]
                );
            }
            else if (!await TryWriteAsync())
            {
                return;
            }

            _next = null;
            await Process.DelayAsync(_random.NextInRange(0, 150_000));
        }
    }

    private static Task<OsdOpReply> ReadAsync(ClientProcess reader, ObjectId id) =>
        reader.ApplyAsync(id, new ReadOp(0, 0), new GetXattrsOp());

    /// <returns>False if the outcome of the write is not known.</returns>
    private async Task<bool> TryWriteAsync()
    {
        LearnOutOfBand(_random.Pick(_workload.Writers));
        int index = _random.NextBelow(Objects.Count);
        State last = _states[^1];
        (IReadOnlyList<ObjectOp> steps, ObjectValue after) = ChooseSteps(index, last.Values[index]);
        _next = last with
        {
            Values = [.. last.Values.Select((v, i) => i == index ? after : v)],
            OutOfBand = new SortedDictionary<int, int>(_outOfBand),
        };
        OsdOpReply reply = await Process.ApplyAsync(Objects[index], steps);
        bool isApplied = reply.Status == OpStatus.Ok;
        if (reply.Status == OpStatus.OutcomeUnknown)
        {
            // The operation can no longer be applied, so reading the object shows whether it was.
            reply = await ReadAsync(Process, Objects[index]);
            isApplied = ToObjectValue(reply).Equals(after);
        }

        if (reply.IsInterrupted())
        {
            return false;
        }

        if (
            reply.Status
            is not (OpStatus.Ok or OpStatus.NotFound or OpStatus.NoSpace or OpStatus.IoError or OpStatus.NoSuchSnapshot)
        )
        {
            _workload.ReportViolation(
                "operations succeed during snapshots",
                $"{Objects[index]}: {string.Join(' ', steps)} failed with {reply.Status} {reply.Message}"
            );
        }

        if (isApplied)
        {
            _states.Add(_next);
        }

        return true;
    }

    /// <summary>Learns another writer's progress through a channel that the cluster does not know about.</summary>
    private void LearnOutOfBand(SnapshotWriter other) => _outOfBand[other.Number] = other._states.Count - 1;

    /// <summary>
    /// Reads another writer's object, which makes this writer's later operations causally depend on what it saw.
    /// </summary>
    private async Task ReadFromOtherWriterAsync(SnapshotWriter other)
    {
        int index = _random.NextBelow(other.Objects.Count);
        OsdOpReply reply = await ReadAsync(Process, other.Objects[index]);
        ObjectValue seen = ToObjectValue(reply);
        int state = other._states.FindIndex(s => s.Values[index].Equals(seen));
        state = state < 0 && other._next?.Values[index].Equals(seen) == true ? other._states.Count : state;
        if (reply.Status == OpStatus.Ok && state > 0)
        {
            State last = _states[^1];
            var newest = new SortedDictionary<int, int>(last.Seen.ToDictionary());
            newest[other.Number] = Math.Max(state, newest.GetValueOrDefault(other.Number));
            _states.Add(last with { Seen = newest });
        }
    }

    private (IReadOnlyList<ObjectOp> Steps, ObjectValue After) ChooseSteps(int index, ObjectValue before)
    {
        if (_random.NextBool(0.08) && _workload.PickKnown(_random) is { } snapshot)
        {
            _simCluster.Coverage.Count("path", "object restored");
            return ([new RollbackOp(snapshot.Id)], snapshot.Values![Number][index]);
        }

        IReadOnlyList<ObjectOp> steps = _random.NextBelow(13) switch
        {
            < 4 =>
            [
                new WriteOp((ulong)_random.NextBelow(DataMax), CreateValue()),
                .. ObjectWorkload.ChooseOmapSteps(_simCluster, _random, CreateValue()),
            ],
            < 6 => [new WriteFullOp(CreateValue())],
            < 8 => before.Data.Length < DataMax ? [new AppendOp(CreateValue())] : [new WriteFullOp(CreateValue())],
            8 => [new TruncateOp((ulong)_random.NextBelow(DataMax))],
            9 => [new SetXattrOp("mark", CreateValue()), new AppendOp(CreateValue())],
            10 => [new RemoveOp()],
            11 => [new ZeroOp((ulong)_random.NextBelow(DataMax), (ulong)_random.NextInRange(1, DataMax))],
            _ => [new WriteFullOp(CreateValue()), new SetXattrOp("mark", CreateValue())],
        };
        var operation = new Operation
        {
            Client = Number,
            Object = Objects[index],
            Steps = steps,
            InvokedUs = 0,
        };
        return (steps, SequentialObject.Apply(before, operation)!);
    }

    private byte[] CreateValue() =>
        Encoding.ASCII.GetBytes(
            string.Create(CultureInfo.InvariantCulture, $"{(char)('a' + (Number % 26))}{_values++};")
        );

    private static ObjectValue ToObjectValue(OsdOpReply reply) =>
        reply.Status == OpStatus.Ok
            ? new ObjectValue(
                true,
                reply.Results[0].Data.ToArray(),
                reply
                    .Results[1]
                    .Values.Where(static v => v.Key == "mark")
                    .Select(static v => Encoding.UTF8.GetString(v.Value.Span))
                    .FirstOrDefault()
            )
            : ObjectValue.Absent;

    /// <param name="Values">The values of the writer's objects.</param>
    /// <param name="Seen">The newest states of other writers that had been seen before.</param>
    internal sealed record State(ObjectValue[] Values, IReadOnlyDictionary<int, int> Seen)
    {
        /// <summary>The newest states of other writers that had been learned out of band before.</summary>
        public IReadOnlyDictionary<int, int> OutOfBand { get; init; } = new SortedDictionary<int, int>();
    }
}
