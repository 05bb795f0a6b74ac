using Cairn.Simulation.History;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Searches for an order of one object's operations in which each takes effect between its invocation and its response,
/// and which is valid for the sequential model. An operation without a response may take effect at any time after its
/// invocation, or never; some only before a deadline.
/// </summary>
/// <remarks>
/// Source: Wing and Gong 1993, with Lowe's memoization of visited states ("Testing for linearizability", 2016), as in
/// Porcupine.
/// </remarks>
public sealed class LinearizabilitySearch
{
    private readonly IReadOnlyList<Operation> _operations;
    private readonly Node _head = new(-1, isCall: false);
    private readonly ulong[] _done;
    private readonly Dictionary<Configuration, bool> _seen = [];
    private readonly Stack<Choice> _choices = [];
    private ObjectValue _state = ObjectValue.Absent;

    /// <summary>The number of remaining operations that must be linearized before some time.</summary>
    private int _boundedRemaining;

    public LinearizabilitySearch(IReadOnlyList<Operation> operations)
    {
        _operations = operations;
        _done = new ulong[(operations.Count + 63) / 64];
        _boundedRemaining = operations.Count(static o => o.AnsweredUs < long.MaxValue);
        LinkEvents();
    }

    /// <summary>The largest number of operations that any order explained, which is where to start debugging.</summary>
    public int LongestPrefix { get; private set; }

    /// <returns>Whether the history is linearizable, or null if the search was abandoned at the step limit.</returns>
    public bool? Run(long stepsMax)
    {
        Node? at = _head.Next;
        for (long step = 0; _boundedRemaining > 0; step++)
        {
            if (step == stepsMax)
            {
                return null;
            }

            if (at is { IsCall: true })
            {
                at = TryLinearize(at) || TryOmit(at) ? _head.Next : at.Next;
                continue;
            }

            // We reached the response of an operation that is not linearized yet, or the end, so the last choice was
            // wrong.
            if (!_choices.TryPop(out Choice last))
            {
                return false;
            }

            _state = last.Before;
            Unlift(last.Call);
            at = !last.IsOmitted && TryOmit(last.Call) ? _head.Next : last.Call.Next;
        }

        return true;
    }

    private bool TryLinearize(Node call) =>
        SequentialObject.Apply(_state, _operations[call.Operation]) is { } after
        && TryChoose(call, after, isOmitted: false);

    /// <summary>For an operation that took effect either before a deadline or never, chooses never.</summary>
    private bool TryOmit(Node call) =>
        call.Response is not null
        && !_operations[call.Operation].IsAnswered
        && TryChoose(call, _state, isOmitted: true);

    private bool TryChoose(Node call, ObjectValue after, bool isOmitted)
    {
        if (!TryVisit(call.Operation, after))
        {
            return false;
        }

        _choices.Push(new Choice(call, _state, isOmitted));
        _state = after;
        Lift(call);
        LongestPrefix = Math.Max(LongestPrefix, _choices.Count);
        return true;
    }

    private void LinkEvents()
    {
        var events = new List<(long AtUs, bool IsAnswer, Node Node)>();
        for (int i = 0; i < _operations.Count; i++)
        {
            var call = new Node(i, isCall: true);
            events.Add((_operations[i].InvokedUs, false, call));
            if (_operations[i].AnsweredUs is var endUs and < long.MaxValue)
            {
                call.Response = new Node(i, isCall: false);
                events.Add((endUs, true, call.Response));
            }
        }

        Node last = _head;
        foreach (var (_, _, node) in events.OrderBy(static e => e.AtUs).ThenBy(static e => e.IsAnswer))
        {
            last.Next = node;
            node.Previous = last;
            last = node;
        }
    }

    private bool TryVisit(int operation, ObjectValue after)
    {
        ulong[] done = [.. _done];
        done[operation / 64] |= 1UL << (operation % 64);
        return _seen.TryAdd(new Configuration(done, after), true);
    }

    private void Lift(Node call)
    {
        _done[call.Operation / 64] |= 1UL << (call.Operation % 64);
        Unlink(call);
        if (call.Response is { } response)
        {
            Unlink(response);
            _boundedRemaining--;
        }
    }

    private void Unlift(Node call)
    {
        if (call.Response is { } response)
        {
            Relink(response);
            _boundedRemaining++;
        }

        Relink(call);
        _done[call.Operation / 64] &= ~(1UL << (call.Operation % 64));
    }

    private static void Unlink(Node node)
    {
        node.Previous!.Next = node.Next;
        if (node.Next is { } next)
        {
            next.Previous = node.Previous;
        }
    }

    private static void Relink(Node node)
    {
        node.Previous!.Next = node;
        if (node.Next is { } next)
        {
            next.Previous = node;
        }
    }

    private readonly record struct Choice(Node Call, ObjectValue Before, bool IsOmitted);

    private sealed class Node(int operation, bool isCall)
    {
        public int Operation => operation;

        public bool IsCall => isCall;

        public Node? Response { get; set; }

        public Node? Next { get; set; }

        public Node? Previous { get; set; }
    }

    /// <summary>The set of linearized operations and the resulting state.</summary>
    private readonly struct Configuration(ulong[] done, ObjectValue state) : IEquatable<Configuration>
    {
        private readonly ulong[] _done = done;
        private readonly ObjectValue _state = state;

        public bool Equals(Configuration other) =>
            _done.AsSpan().SequenceEqual(other._done) && _state.Equals(other._state);

        public override bool Equals(object? obj) => obj is Configuration other && Equals(other);

        public override int GetHashCode()
        {
            ulong hash = (ulong)_state.GetHashCode();
            foreach (ulong word in _done)
            {
                hash = (hash ^ word) * 0x9e3779b97f4a7c15;
                hash ^= hash >> 29;
            }

            return (int)hash;
        }
    }
}
