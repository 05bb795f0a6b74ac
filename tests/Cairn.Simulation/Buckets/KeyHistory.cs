using System.Numerics;

namespace Cairn.Simulation.Buckets;

/// <summary>What a request asks of a key. Values are the numbers of the writes, and 0 stands for no object.</summary>
public enum KeyAction
{
    Read,
    Write,

    /// <summary>Writes only if the key has the expected value.</summary>
    Swap,
    Delete,

    /// <summary>Deletes the version with the given value.</summary>
    DeleteVersion,
}

/// <summary>A request about one key. Until it is answered, it may take effect at any time, or never.</summary>
public sealed class KeyRequest(KeyAction action, int value, long started, int expected = 0)
{
    public KeyAction Action => action;

    public int Value => value;

    public int Expected => expected;

    public long Started => started;

    public long Ended { get; set; } = long.MaxValue;

    /// <summary>Whether the write was refused because of its condition.</summary>
    public bool IsRefused { get; set; }

    public override string ToString()
    {
        string ended = Ended == long.MaxValue ? "?" : $"{Ended}";
        string condition = action == KeyAction.Swap ? $" if {expected}" : "";
        string refusal = IsRefused ? " refused" : "";
        return $"{started}..{ended} {action} {value}{condition}{refusal}";
    }
}

/// <summary>
/// Checks that the requests for one key are linearizable. A depth-first search applies them one at a time, in every
/// order that their times permit, until all answered requests are explained. The state of the key is the stack of its
/// versions, with 0 for a delete marker.
/// </summary>
/// <remarks>Source: Wing and Gong 1993, with Lowe's memoization of visited states.</remarks>
public static class KeyHistory
{
    public static bool IsLinearizable(IEnumerable<KeyRequest> history, bool isVersioned)
    {
        KeyRequest[] requests = [.. history.OrderBy(static r => r.Started)];
        var initial = new SearchState(Applied: 0, Versions: "");
        Stack<SearchState> open = new([initial]);
        HashSet<SearchState> seen = [];
        while (open.TryPop(out SearchState state))
        {
            (List<int> ready, long deadline) = FindReady(requests, state);
            if (deadline == long.MaxValue)
            {
                // Only unanswered requests remain, and they need not take effect.
                return true;
            }

            // The most urgent request is pushed last, so it is tried first.
            IEnumerable<int> candidates = ready
                .Where(i => requests[i].Started <= deadline)
                .OrderByDescending(i => requests[i].Ended);
            foreach (int i in candidates)
            {
                string? versions = Apply(state.Versions, requests[i], isVersioned);
                if (versions is null)
                {
                    continue;
                }

                var next = new SearchState(state.Applied | (BigInteger.One << i), versions);
                if (seen.Add(next))
                {
                    open.Push(next);
                }
            }
        }

        return false;
    }

    /// <summary>
    /// Returns the indexes of the requests that may be applied next, and the time at which the first of them ended. A
    /// request that started after that deadline must be applied later.
    /// </summary>
    private static (List<int> Ready, long Deadline) FindReady(KeyRequest[] requests, SearchState state)
    {
        List<int> ready = [];
        long deadline = long.MaxValue;
        for (int i = 0; i < requests.Length && requests[i].Started <= deadline; i++)
        {
            if (!state.IsApplied(i))
            {
                ready.Add(i);
                deadline = Math.Min(deadline, requests[i].Ended);
            }
        }

        return (ready, deadline);
    }

    /// <returns>The resulting versions, or null if the request cannot have had its result in this state.</returns>
    private static string? Apply(string versions, KeyRequest request, bool isVersioned)
    {
        int current = versions.Length == 0 ? 0 : versions[0];
        switch (request.Action)
        {
            case KeyAction.Read:
                return current == request.Value ? versions : null;
            case KeyAction.Swap:
                bool isConditionMet = current == request.Expected;
                if (request.IsRefused)
                {
                    return isConditionMet ? null : versions;
                }

                return isConditionMet ? Push(versions, request.Value, isVersioned) : null;
            case KeyAction.Write:
                return Push(versions, request.Value, isVersioned);
            case KeyAction.Delete:
                return Push(versions, 0, isVersioned);
            case KeyAction.DeleteVersion:
            default:
                return versions.Replace($"{(char)request.Value}", "", StringComparison.Ordinal);
        }
    }

    /// <summary>
    /// Makes a value the current one. A bucket without versioning keeps no other, and no delete marker.
    /// </summary>
    private static string Push(string versions, int value, bool isVersioned)
    {
        if (isVersioned)
        {
            return (char)value + versions;
        }

        return value == 0 ? "" : $"{(char)value}";
    }

    /// <param name="Applied">One bit for each request, which is set if the request has been applied.</param>
    /// <param name="Versions">One character for the value of each version, newest first.</param>
    private readonly record struct SearchState(BigInteger Applied, string Versions)
    {
        public bool IsApplied(int request) => !(Applied >> request).IsEven;
    }
}
