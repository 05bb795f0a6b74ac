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
    private const string MarkXattr = "mark";

    private readonly SimCluster _simCluster;
    private readonly SeededRandom _random;
    private readonly SnapshotWorkload _workload;
    private readonly long _untilUs;
    private readonly List<State> _states;

    /// <summary>For each writer, its newest state that this writer has learned of out of band.</summary>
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
        _simCluster = simCluster;
        _random = random;
        _workload = workload;
        _untilUs = untilUs;
        Number = number;
        Process = simCluster.AddClient();
        Objects = [.. Enumerable.Range(0, objects).Select(index => GetObjectId(pool, number, index))];

        ObjectValue[] absent = [.. Enumerable.Repeat(ObjectValue.Absent, objects)];
        _states = [new State(absent, Seen: new SortedDictionary<int, int>())];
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
    public bool CanMatch(int state, ObjectValue[] values)
    {
        State? found = GetState(state);
        return found is not null && found.Values.SequenceEqual(values);
    }

    /// <summary>Returns the newest states of other writers that this writer had seen by then.</summary>
    /// <param name="includeOutOfBand">Whether to include the states that it learned of out of band.</param>
    public IEnumerable<KeyValuePair<int, int>> GetDependencies(int state, bool includeOutOfBand)
    {
        State then = GetState(state)!;
        return includeOutOfBand ? then.Seen.Concat(then.OutOfBand) : then.Seen;
    }

    public string Describe(int state) => Describe(_states[state].Values);

    /// <summary>
    /// Describes the states from the given one on, including that of the in-flight operation, one per line.
    /// </summary>
    public string DescribeFrom(int first)
    {
        IEnumerable<State> states = _states.Skip(first);
        if (_next is not null)
        {
            states = states.Append(_next);
        }

        return string.Join("\n    ", states.Select((state, i) => $"{first + i}: {Describe(state.Values)}"));
    }

    public static string Describe(ObjectValue[] values) => string.Join(" | ", values.Select(DescribeValue));

    /// <returns>
    /// All objects as of the snapshot, or null if they cannot be read, for example because it was removed.
    /// </returns>
    public async Task<ObjectValue[]?> ReadAllAsync(ClientProcess reader, ulong snapshot)
    {
        OsdOpReply[] replies = await Task.WhenAll(Objects.Select(id => ReadAsync(reader, id.AtSnapshot(snapshot))));
        if (replies.Any(static reply => reply.Status is not (OpStatus.Ok or OpStatus.NotFound)))
        {
            return null;
        }

        return [.. replies.Select(ToObjectValue)];
    }

    /// <summary>Writes until the time is up, or until a write is interrupted, which then remains in flight.</summary>
    public async Task RunAsync()
    {
        while (_simCluster.Events.NowUs < _untilUs)
        {
            IReadOnlyList<SnapshotWriter> writers = _workload.Writers;
            if (_random.NextBool(0.15) && writers.Count > 1)
            {
                int distance = 1 + _random.NextBelow(writers.Count - 1);
                await ReadFromOtherWriterAsync(writers[(Number + distance) % writers.Count]);
            }
            else
            {
                bool isOutcomeKnown = await TryWriteAsync();
                if (!isOutcomeKnown)
                {
                    return;
                }
            }

            _next = null;
            await Process.DelayAsync(_random.NextInRange(0, 150_000));
        }
    }

    private static ObjectId GetObjectId(long pool, int writer, int index)
    {
        string name = string.Create(CultureInfo.InvariantCulture, $"w{writer}-{index}");
        return new ObjectId(pool, SnapshotWorkload.Namespace, name);
    }

    private static string DescribeValue(ObjectValue value)
    {
        if (!value.Exists)
        {
            return "-";
        }

        string data = Encoding.ASCII.GetString(value.Data).Replace('\0', '.');
        return value.Mark is null ? data : $"{data} ({value.Mark})";
    }

    private static bool IsExpectedForWrite(OpStatus status) =>
        status is OpStatus.Ok or OpStatus.NotFound or OpStatus.NoSpace or OpStatus.IoError or OpStatus.NoSuchSnapshot;

    /// <summary>
    /// Returns a state by its index. The one after the last is that of the in-flight operation, if any.
    /// </summary>
    private State? GetState(int index) => index < _states.Count ? _states[index] : _next;

    private static Task<OsdOpReply> ReadAsync(ClientProcess reader, ObjectId id) =>
        reader.ApplyAsync(id, new ReadOp(0, 0), new GetXattrsOp());

    /// <returns>False if the outcome of the write is not known.</returns>
    private async Task<bool> TryWriteAsync()
    {
        LearnOutOfBand(_random.Pick(_workload.Writers));
        int index = _random.NextBelow(Objects.Count);
        State last = _states[^1];
        (IReadOnlyList<ObjectOp> steps, ObjectValue after) = ChooseSteps(index, last.Values[index]);
        ObjectValue[] values = [.. last.Values];
        values[index] = after;
        _next = last with { Values = values, OutOfBand = new SortedDictionary<int, int>(_outOfBand) };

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

        if (!IsExpectedForWrite(reply.Status))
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
        if (reply.Status != OpStatus.Ok)
        {
            return;
        }

        // An unknown state, or the initial one, implies no dependency.
        int state = other.FindFirstState(index, ToObjectValue(reply));
        if (state <= 0)
        {
            return;
        }

        State last = _states[^1];
        var newest = new SortedDictionary<int, int>(last.Seen.ToDictionary());
        newest[other.Number] = Math.Max(state, newest.GetValueOrDefault(other.Number));
        _states.Add(last with { Seen = newest });
    }

    /// <returns>The first state in which the object has the value, which may be the in-flight one, or -1.</returns>
    private int FindFirstState(int index, ObjectValue value)
    {
        int state = _states.FindIndex(s => s.Values[index].Equals(value));
        if (state >= 0)
        {
            return state;
        }

        bool isInFlight = _next is not null && _next.Values[index].Equals(value);
        return isInFlight ? _states.Count : -1;
    }

    /// <summary>
    /// Chooses a restore from a snapshot or an ordinary write, and predicts the object's value after it.
    /// </summary>
    private (IReadOnlyList<ObjectOp> Steps, ObjectValue After) ChooseSteps(int index, ObjectValue before)
    {
        SnapshotWorkload.SnapshotModel? snapshot = _random.NextBool(0.08) ? _workload.PickKnown(_random) : null;
        if (snapshot is not null)
        {
            _simCluster.Coverage.Count("path", "object restored");
            return ([new RollbackOp(snapshot.Id)], snapshot.Values![Number][index]);
        }

        IReadOnlyList<ObjectOp> steps = ChooseWrite(before);
        var operation = new Operation
        {
            Client = Number,
            Object = Objects[index],
            Steps = steps,
            InvokedUs = 0,
        };
        return (steps, SequentialObject.Apply(before, operation)!);
    }

    private IReadOnlyList<ObjectOp> ChooseWrite(ObjectValue before) =>
        _random.NextBelow(13) switch
        {
            < 4 => [new WriteOp(PickOffset(), CreateValue()), .. ChooseOmapSteps()],
            < 6 => [new WriteFullOp(CreateValue())],
            < 8 => before.Data.Length < DataMax ? [new AppendOp(CreateValue())] : [new WriteFullOp(CreateValue())],
            8 => [new TruncateOp(PickOffset())],
            9 => [new SetXattrOp(MarkXattr, CreateValue()), new AppendOp(CreateValue())],
            10 => [new RemoveOp()],
            11 => [new ZeroOp(PickOffset(), (ulong)_random.NextInRange(1, DataMax))],
            _ => [new WriteFullOp(CreateValue()), new SetXattrOp(MarkXattr, CreateValue())],
        };

    private ObjectOp[] ChooseOmapSteps() => ObjectWorkload.ChooseOmapSteps(_simCluster, _random, CreateValue());

    private ulong PickOffset() => (ulong)_random.NextBelow(DataMax);

    private byte[] CreateValue()
    {
        byte[] value = ObjectWorkload.EncodeValue(Number, _values);
        _values++;
        return value;
    }

    /// <summary>Converts the reply to <see cref="ReadAsync"/>. Any error counts as an absent object.</summary>
    private static ObjectValue ToObjectValue(OsdOpReply reply)
    {
        if (reply.Status != OpStatus.Ok)
        {
            return ObjectValue.Absent;
        }

        byte[] data = reply.Results[0].Data.ToArray();
        var marks = reply.Results[1].Values.Where(static xattr => xattr.Key == MarkXattr);
        string? mark = marks.Select(static xattr => Encoding.UTF8.GetString(xattr.Value.Span)).FirstOrDefault();
        return new ObjectValue(exists: true, data, mark);
    }

    /// <param name="Values">The values of the writer's objects.</param>
    /// <param name="Seen">The newest states of other writers that had been seen before.</param>
    internal sealed record State(ObjectValue[] Values, IReadOnlyDictionary<int, int> Seen)
    {
        /// <summary>The newest states of other writers that had been learned out of band before.</summary>
        public IReadOnlyDictionary<int, int> OutOfBand { get; init; } = new SortedDictionary<int, int>();
    }
}
