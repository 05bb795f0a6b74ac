using System.Globalization;
using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>Writes sequentially to objects that no other client writes to, so it knows every combined state that they have had.</summary>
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
        SimCluster simCluster, SeededRandom random, SnapshotWorkload workload, int number, long pool, int objects, long untilUs)
    {
        (_simCluster, _random, _workload, Number, _untilUs) = (simCluster, random, workload, number, untilUs);
        Client = simCluster.AddClient();
        Objects =
        [
            .. Enumerable.Range(0, objects).Select(i => new ObjectId(
                pool, SnapshotWorkload.Namespace, string.Create(CultureInfo.InvariantCulture, $"w{number}-{i}"))),
        ];
        _states = [new State([.. Objects.Select(static _ => ObjectValue.Absent)], new SortedDictionary<int, int>())];
    }

    public int Number { get; }

    public SimClient Client { get; }

    public IReadOnlyList<ObjectId> Objects { get; }

    public IReadOnlyList<State> States => _states;

    public bool IsIdle => _next is null;

    /// <summary>
    /// Whether the objects can have these values in a state. The state after the last one is that of the in-flight operation.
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

    public string DescribeFrom(int first) => string.Join(
        "\n    ", _states.Skip(first).Append(_next).OfType<State>().Select((s, i) => $"{first + i}: {Describe(s.Values)}"));

    public static string Describe(ObjectValue[] values) =>
        string.Join(" | ", values.Select(static v => v.Exists
            ? $"{Encoding.ASCII.GetString(v.Data).Replace('\0', '.')}{(v.Mark is null ? "" : $" ({v.Mark})")}"
            : "-"));

    /// <param name="then">Receives all objects as of the snapshot. It is not called if the snapshot was removed.</param>
    public void Read(SimClient reader, ulong snapshot, Action<ObjectValue[]> then)
    {
        var values = new ObjectValue[Objects.Count];
        int left = values.Length;
        for (int i = 0; i < values.Length; i++)
        {
            int index = i;
            reader.SendUnchecked(Objects[i].AtSnapshot(snapshot), [new ReadOp(0, 0), new GetXattrsOp()], reply =>
            {
                if (reply.Status is OpStatus.Ok or OpStatus.NotFound)
                {
                    values[index] = ToObjectValue(reply);
                    if (--left == 0)
                    {
                        then(values);
                    }
                }
            });
        }
    }

    public void Next()
    {
        if (_simCluster.Events.NowUs >= _untilUs || !Client.IsRunning)
        {
            return;
        }

        if (_random.NextBool(0.15) && _workload.Writers.Count > 1)
        {
            ReadFromOtherWriter(_workload.Writers[(Number + 1 + _random.NextBelow(_workload.Writers.Count - 1)) % _workload.Writers.Count]);
            return;
        }

        LearnOutOfBand(_random.Pick(_workload.Writers));
        int index = _random.NextBelow(Objects.Count);
        ObjectValue before = _states[^1].Values[index];
        (IReadOnlyList<ObjectOp> steps, ObjectValue after) = ChooseSteps(index, before);
        State last = _states[^1];
        _next = last with
        {
            Values = [.. last.Values.Select((v, i) => i == index ? after : v)], OutOfBand = new SortedDictionary<int, int>(_outOfBand),
        };
        Client.SendUnchecked(Objects[index], steps, reply => OnReply(index, reply, steps));
    }

    private void OnReply(int index, OsdOpReply reply, IReadOnlyList<ObjectOp> steps)
    {
        switch (reply.Status)
        {
            case OpStatus.Ok:
                CommitState();
                break;
            case OpStatus.OutcomeUnknown:
                // The operation can no longer be applied, so reading the object shows whether it was.
                Client.SendUnchecked(Objects[index], [new ReadOp(0, 0), new GetXattrsOp()], now =>
                {
                    if (ToObjectValue(now).Equals(_next!.Values[index]))
                    {
                        CommitState();
                    }

                    ScheduleNext();
                });
                return;
            case OpStatus.NotFound or OpStatus.NoSpace or OpStatus.IoError or OpStatus.NoSuchSnapshot:
                break;
            default:
                _workload.ReportViolation(
                    "operations succeed during snapshots",
                    $"{Objects[index]}: {string.Join(' ', steps)} failed with {reply.Status} {reply.Message}");
                break;
        }

        ScheduleNext();
    }

    private void CommitState() => _states.Add(_next!);

    private void ScheduleNext()
    {
        _next = null;
        _simCluster.Events.Schedule(_random.NextInRange(0, 150_000), Next);
    }

    /// <summary>Learns another writer's progress through a channel that the cluster does not know about.</summary>
    private void LearnOutOfBand(SnapshotWriter other) => _outOfBand[other.Number] = other._states.Count - 1;

    /// <summary>Reads another writer's object, which makes this writer's later operations causally depend on what it saw.</summary>
    private void ReadFromOtherWriter(SnapshotWriter other)
    {
        int index = _random.NextBelow(other.Objects.Count);
        Client.SendUnchecked(other.Objects[index], [new ReadOp(0, 0), new GetXattrsOp()], reply =>
        {
            ObjectValue seen = ToObjectValue(reply);
            int state = other._states.FindIndex(s => s.Values[index].Equals(seen));
            state = state < 0 && other._next?.Values[index].Equals(seen) == true ? other._states.Count : state;
            if (reply.Status == OpStatus.Ok && state > 0)
            {
                State last = _states[^1];
                var workload = new SortedDictionary<int, int>(last.Seen.ToDictionary());
                workload[other.Number] = Math.Max(state, workload.GetValueOrDefault(other.Number));
                _states.Add(last with { Seen = workload });
            }

            ScheduleNext();
        });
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
            < 4 => [new WriteOp((ulong)_random.NextBelow(DataMax), CreateValue())],
            < 6 => [new WriteFullOp(CreateValue())],
            < 8 => before.Data.Length < DataMax ? [new AppendOp(CreateValue())] : [new WriteFullOp(CreateValue())],
            8 => [new TruncateOp((ulong)_random.NextBelow(DataMax))],
            9 => [new SetXattrOp("mark", CreateValue()), new AppendOp(CreateValue())],
            10 => [new RemoveOp()],
            11 => [new ZeroOp((ulong)_random.NextBelow(DataMax), (ulong)_random.NextInRange(1, DataMax))],
            _ => [new WriteFullOp(CreateValue()), new SetXattrOp("mark", CreateValue())],
        };
        var operation = new Operation { Client = Number, Id = default, Object = Objects[index], Steps = steps, InvokedUs = 0 };
        return (steps, SequentialObject.Apply(before, operation)!);
    }

    private byte[] CreateValue() =>
        Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{(char)('a' + (Number % 26))}{_values++};"));

    private static ObjectValue ToObjectValue(OsdOpReply reply) => reply.Status == OpStatus.Ok
        ? new ObjectValue(
            true,
            reply.Results[0].Data.ToArray(),
            reply.Results[1].Values.Where(static v => v.Key == "mark")
                .Select(static v => Encoding.UTF8.GetString(v.Value.Span)).FirstOrDefault())
        : ObjectValue.Absent;

    /// <param name="Values">The values of the writer's objects.</param>
    /// <param name="Seen">The newest states of other writers that had been seen before.</param>
    internal sealed record State(ObjectValue[] Values, IReadOnlyDictionary<int, int> Seen)
    {
        /// <summary>The newest states of other writers that had been learned out of band before.</summary>
        public IReadOnlyDictionary<int, int> OutOfBand { get; init; } = new SortedDictionary<int, int>();
    }
}
