namespace Cairn.Cluster.Tests.Permissions;

/// <summary>An RPC, command, step or frame, and the requests with which it is tried.</summary>
/// <param name="Requests">Each sends one request with a key. They differ in their targets.</param>
internal sealed record Entry(string Name, IReadOnlyList<Func<TestKey, Task<Outcome>>> Requests)
{
    /// <summary>Sends all requests. The key is limited unless they all have the same outcome.</summary>
    public async Task<Outcome> TryAsync(TestKey key)
    {
        HashSet<Outcome> outcomes = [];
        foreach (Func<TestKey, Task<Outcome>> send in Requests)
        {
            outcomes.Add(await send(key));
        }

        return outcomes.Count == 1 ? outcomes.Single() : Outcome.Limited;
    }
}
