using Cairn.Simulation.History;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Searches for an order of one object's operations in which each takes effect between its invocation and its response,
/// and which is valid for the sequential model. An operation without a response may take effect at any time after its
/// invocation, or never; some only before a deadline.
/// <para>
/// All calls and responses form a linked list in the order of time. The search walks the list from its head. At a call,
/// it tries to linearize that operation next; if that works, it lifts the call and its response out of the list and
/// starts again from the head. At a response, it has run out of operations that can come next, so it undoes its last
/// choice. A configuration that has been visited before is not explored again.
/// </para>
/// </summary>
/// <remarks>
/// Source: Wing and Gong 1993, with Lowe's memoization of visited states ("Testing for linearizability", 2016), as in
/// Porcupine.
/// </remarks>
public sealed class LinearizabilitySearch
{
    private readonly IReadOnlyList<Operation> _operations;
    private readonly Node _head = new(-1, isCall: false);

    /// <summary>One bit for each operation, which is set if it has been linearized or omitted.</summary>
    private readonly ulong[] _done;

    private readonly HashSet<Configuration> _seen = [];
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
                at = Advance(at);
                continue;
            }

            // We reached the response of an operation that is not linearized yet, or the end, so the last choice was
            // wrong.
            if (!_choices.TryPop(out Choice last))
            {
                return false;
            }

            at = Backtrack(last);
        }

        return true;
    }

    /// <summary>Tries to make an operation the next one, and returns the node at which the search continues.</summary>
    private Node? Advance(Node call)
    {
        if (TryLinearize(call))
        {
            return _head.Next;
        }

        return TryOmit(call) ? _head.Next : call.Next;
    }

    /// <summary>Undoes a choice, tries its alternative, and returns the node at which the search continues.</summary>
    private Node? Backtrack(Choice choice)
    {
        _state = choice.Before;
        Unlift(choice.Call);
        if (choice.IsOmitted)
        {
            return choice.Call.Next;
        }

        return TryOmit(choice.Call) ? _head.Next : choice.Call.Next;
    }

    private bool TryLinearize(Node call)
    {
        ObjectValue? after = SequentialObject.Apply(_state, _operations[call.Operation]);
        if (after is null)
        {
            return false;
        }

        return TryChoose(call, after, isOmitted: false);
    }

    /// <summary>For an operation that took effect either before a deadline or never, chooses never.</summary>
    private bool TryOmit(Node call)
    {
        bool isUnansweredWithDeadline = call.Response is not null && !_operations[call.Operation].IsAnswered;
        if (!isUnansweredWithDeadline)
        {
            return false;
        }

        return TryChoose(call, _state, isOmitted: true);
    }

    /// <returns>False if the choice leads to a configuration that has been visited before.</returns>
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
        var events = new List<(long AtUs, Node Node)>();
        for (int i = 0; i < _operations.Count; i++)
        {
            Operation operation = _operations[i];
            var call = new Node(i, isCall: true);
            events.Add((operation.InvokedUs, call));
            if (operation.AnsweredUs < long.MaxValue)
            {
                call.Response = new Node(i, isCall: false);
                events.Add((operation.AnsweredUs, call.Response));
            }
        }

        // Calls come before the responses of the same time, so that those operations count as concurrent.
        var ordered = events.OrderBy(static e => e.AtUs).ThenByDescending(static e => e.Node.IsCall);
        Node last = _head;
        foreach ((_, Node node) in ordered)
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
        return _seen.Add(new Configuration(done, after));
    }

    /// <summary>Marks an operation as done, and removes its call and response from the list.</summary>
    private void Lift(Node call)
    {
        _done[call.Operation / 64] |= 1UL << (call.Operation % 64);
        Unlink(call);
        if (call.Response is not null)
        {
            Unlink(call.Response);
            _boundedRemaining--;
        }
    }

    /// <summary>Reverses the most recent <see cref="Lift"/>. An unlinked node still knows its neighbors.</summary>
    private void Unlift(Node call)
    {
        if (call.Response is not null)
        {
            Relink(call.Response);
            _boundedRemaining++;
        }

        Relink(call);
        _done[call.Operation / 64] &= ~(1UL << (call.Operation % 64));
    }

    private static void Unlink(Node node)
    {
        node.Previous!.Next = node.Next;
        if (node.Next is not null)
        {
            node.Next.Previous = node.Previous;
        }
    }

    private static void Relink(Node node)
    {
        node.Previous!.Next = node;
        if (node.Next is not null)
        {
            node.Next.Previous = node;
        }
    }

    private readonly record struct Choice(Node Call, ObjectValue Before, bool IsOmitted);

    /// <summary>The call or the response of the operation with this index.</summary>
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
