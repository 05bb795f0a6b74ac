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

    public override string ToString() =>
        $"{started}..{(Ended == long.MaxValue ? "?" : Ended)} {action} {value}"
        + $"{(action == KeyAction.Swap ? $" if {expected}" : "")}{(IsRefused ? " refused" : "")}";
}

/// <summary>
/// Checks that the requests for one key are linearizable. The state is the stack of its versions, with 0 for a delete
/// marker.
/// </summary>
/// <remarks>Source: Wing and Gong 1993, with Lowe's memoization of visited states.</remarks>
public static class KeyHistory
{
    public static bool IsLinearizable(IEnumerable<KeyRequest> history, bool isVersioned)
    {
        KeyRequest[] requests = [.. history.OrderBy(static r => r.Started)];
        Stack<(System.Numerics.BigInteger Done, string Versions)> open = new([(0, "")]);
        HashSet<(System.Numerics.BigInteger, string)> seen = [];
        while (open.TryPop(out var state))
        {
            List<int> ready = [];
            long deadline = long.MaxValue;
            for (int i = 0; i < requests.Length && requests[i].Started <= deadline; i++)
            {
                if ((state.Done >> i).IsEven)
                {
                    ready.Add(i);
                    deadline = Math.Min(deadline, requests[i].Ended);
                }
            }

            if (deadline == long.MaxValue)
            {
                return true;
            }

            // The most urgent request is tried first.
            foreach (
                int i in ready.Where(i => requests[i].Started <= deadline).OrderByDescending(i => requests[i].Ended)
            )
            {
                if (
                    Apply(state.Versions, requests[i], isVersioned) is { } versions
                    && (state.Done | (System.Numerics.BigInteger.One << i), versions) is var next
                    && seen.Add(next)
                )
                {
                    open.Push(next);
                }
            }
        }

        return false;
    }

    /// <returns>Null if the request cannot have had its result in this state.</returns>
    private static string? Apply(string versions, KeyRequest request, bool isVersioned)
    {
        int current = versions.Length == 0 ? 0 : versions[0];
        string Push(int value) =>
            isVersioned ? (char)value + versions
            : value == 0 ? ""
            : $"{(char)value}";
        return request.Action switch
        {
            KeyAction.Read => current == request.Value ? versions : null,
            KeyAction.Swap when request.IsRefused => current != request.Expected ? versions : null,
            KeyAction.Swap => current == request.Expected ? Push(request.Value) : null,
            KeyAction.Write => Push(request.Value),
            KeyAction.Delete => Push(0),
            _ => versions.Replace($"{(char)request.Value}", "", StringComparison.Ordinal),
        };
    }
}
