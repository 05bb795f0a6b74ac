using System.Globalization;
using System.Text;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Simulation.Chance;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Workloads;

/// <summary>
/// Changes objects that nobody else writes, one operation after the other: so it knows every state that they had together.
/// </summary>
internal sealed class SnapshotWriter
{
    private const int DataMax = 48;

    private readonly World _world;
    private readonly SeededRandom _random;
    private readonly SnapshotWriters _all;
    private readonly long _untilUs;
    private readonly List<State> _states;
    private readonly SortedDictionary<int, int> _heard = [];
    private int _values;

    /// <summary>What the objects are if the operation under way is applied; null: there is none.</summary>
    private State? _next;

    public SnapshotWriter(World world, SeededRandom random, SnapshotWriters all, int number, long pool, int objects, long untilUs)
    {
        (_world, _random, _all, Number, _untilUs) = (world, random, all, number, untilUs);
        Client = world.AddClient();
        Objects =
        [
            .. Enumerable.Range(0, objects).Select(i => new ObjectId(
                pool, SnapshotWriters.Namespace, string.Create(CultureInfo.InvariantCulture, $"w{number}-{i}"))),
        ];
        _states = [new State([.. Objects.Select(static _ => ObjectValue.Absent)], new SortedDictionary<int, int>())];
    }

    public int Number { get; }

    public SimClient Client { get; }

    public IReadOnlyList<ObjectId> Objects { get; }

    public IReadOnlyList<State> States => _states;

    public bool IsIdle => _next is null;

    /// <summary>Whether the objects can be these in a state; the one behind the last is that of the operation under way.</summary>
    public bool MayBe(int state, ObjectValue[] values) =>
        (state < _states.Count ? _states[state] : _next) is { } found && found.Values.SequenceEqual(values);

    /// <summary>Of other writers, the newest states that this one had seen by then.</summary>
    /// <param name="orHeard">Also those that it was told of.</param>
    public IEnumerable<KeyValuePair<int, int>> SeenBy(int state, bool orHeard)
    {
        State then = state < _states.Count ? _states[state] : _next!;
        return orHeard ? then.Seen.Concat(then.Heard) : then.Seen;
    }

    public string Describe(int state) => Describe(_states[state].Values);

    public string DescribeFrom(int first) => string.Join(
        "\n    ", _states.Skip(first).Append(_next).OfType<State>().Select((s, i) => $"{first + i}: {Describe(s.Values)}"));

    public static string Describe(ObjectValue[] values) =>
        string.Join(" | ", values.Select(static v => v.Exists
            ? $"{Encoding.ASCII.GetString(v.Data).Replace('\0', '.')}{(v.Mark is null ? "" : $" ({v.Mark})")}"
            : "-"));

    /// <param name="then">Gets all objects as they are at a snapshot. Not called if it is gone.</param>
    public void Read(SimClient by, ulong snapshot, Action<ObjectValue[]> then)
    {
        var values = new ObjectValue[Objects.Count];
        int left = values.Length;
        for (int i = 0; i < values.Length; i++)
        {
            int index = i;
            by.Ask(Objects[i].At(snapshot), [new ReadOp(0, 0), new GetXattrsOp()], reply =>
            {
                if (reply.Status is OpStatus.Ok or OpStatus.NotFound)
                {
                    values[index] = ValueOf(reply);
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
        if (_world.Events.NowUs >= _untilUs || !Client.IsRunning)
        {
            return;
        }

        if (_random.Chance(0.15) && _all.Writers.Count > 1)
        {
            Look(_all.Writers[(Number + 1 + _random.Below(_all.Writers.Count - 1)) % _all.Writers.Count]);
            return;
        }

        Hear(_random.Pick(_all.Writers));
        int index = _random.Below(Objects.Count);
        ObjectValue before = _states[^1].Values[index];
        (IReadOnlyList<ObjectOp> steps, ObjectValue after) = Choose(index, before);
        State last = _states[^1];
        _next = last with
        {
            Values = [.. last.Values.Select((v, i) => i == index ? after : v)], Heard = new SortedDictionary<int, int>(_heard),
        };
        Client.Ask(Objects[index], steps, reply => OnAnswer(index, reply, steps));
    }

    private void OnAnswer(int index, OsdOpReply reply, IReadOnlyList<ObjectOp> steps)
    {
        switch (reply.Status)
        {
            case OpStatus.Ok:
                Keep();
                break;
            case OpStatus.OutcomeUnknown:
                // From now on it won't be applied: what is there tells whether it was.
                Client.Ask(Objects[index], [new ReadOp(0, 0), new GetXattrsOp()], now =>
                {
                    if (ValueOf(now).Equals(_next!.Values[index]))
                    {
                        Keep();
                    }

                    GoOn();
                });
                return;
            case OpStatus.NotFound or OpStatus.NoSpace or OpStatus.IoError or OpStatus.NoSuchSnapshot:
                break;
            default:
                _all.Tell(
                    "operations beside snapshots go on",
                    $"{Objects[index]}: {string.Join(' ', steps)} ended with {reply.Status} {reply.Message}");
                break;
        }

        GoOn();
    }

    private void Keep() => _states.Add(_next!);

    private void GoOn()
    {
        _next = null;
        _world.Events.After(_random.Between(0, 150_000), Next);
    }

    /// <summary>Another writer tells this one how far it has come, by a way that the cluster knows nothing of.</summary>
    private void Hear(SnapshotWriter other) => _heard[other.Number] = other._states.Count - 1;

    /// <summary>What this writer does from now on follows from what it has seen of another.</summary>
    private void Look(SnapshotWriter other)
    {
        int index = _random.Below(other.Objects.Count);
        Client.Ask(other.Objects[index], [new ReadOp(0, 0), new GetXattrsOp()], reply =>
        {
            ObjectValue seen = ValueOf(reply);
            int state = other._states.FindIndex(s => s.Values[index].Equals(seen));
            state = state < 0 && other._next?.Values[index].Equals(seen) == true ? other._states.Count : state;
            if (reply.Status == OpStatus.Ok && state > 0)
            {
                State last = _states[^1];
                var all = new SortedDictionary<int, int>(last.Seen.ToDictionary());
                all[other.Number] = Math.Max(state, all.GetValueOrDefault(other.Number));
                _states.Add(last with { Seen = all });
            }

            GoOn();
        });
    }

    private (IReadOnlyList<ObjectOp> Steps, ObjectValue After) Choose(int index, ObjectValue before)
    {
        if (_random.Chance(0.08) && _all.PickKnown(_random) is { } cut)
        {
            _world.Coverage.Count("path", "object restored");
            return ([new RestoreOp(cut.Id)], cut.Values![Number][index]);
        }

        IReadOnlyList<ObjectOp> steps = _random.Below(13) switch
        {
            < 4 => [new WriteOp((ulong)_random.Below(DataMax), Value())],
            < 6 => [new WriteFullOp(Value())],
            < 8 => before.Data.Length < DataMax ? [new AppendOp(Value())] : [new WriteFullOp(Value())],
            8 => [new TruncateOp((ulong)_random.Below(DataMax))],
            9 => [new SetXattrOp("mark", Value()), new AppendOp(Value())],
            10 => [new RemoveOp()],
            11 => [new ZeroOp((ulong)_random.Below(DataMax), (ulong)_random.Between(1, DataMax))],
            _ => [new WriteFullOp(Value()), new SetXattrOp("mark", Value())],
        };
        var operation = new Operation { Client = Number, Id = default, Object = Objects[index], Steps = steps, InvokedUs = 0 };
        return (steps, SequentialObject.Apply(before, operation)!);
    }

    private byte[] Value() =>
        Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"{(char)('a' + (Number % 26))}{_values++};"));

    private static ObjectValue ValueOf(OsdOpReply reply) => reply.Status == OpStatus.Ok
        ? new ObjectValue(
            true,
            reply.Results[0].Data.ToArray(),
            reply.Results[1].Values.Where(static v => v.Key == "mark")
                .Select(static v => Encoding.UTF8.GetString(v.Value.Span)).FirstOrDefault())
        : ObjectValue.Absent;

    /// <param name="Values">Of the writer's objects.</param>
    /// <param name="Seen">Of other writers, the newest states that were seen before.</param>
    internal sealed record State(ObjectValue[] Values, IReadOnlyDictionary<int, int> Seen)
    {
        /// <summary>Of other writers, the newest states that they had told of before.</summary>
        public IReadOnlyDictionary<int, int> Heard { get; init; } = new SortedDictionary<int, int>();
    }
}
