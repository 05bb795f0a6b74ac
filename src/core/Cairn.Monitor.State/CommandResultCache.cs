using System.Collections.Immutable;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State;

/// <summary>
/// Caches the results of the latest commands, so that a retry gets the same reply. The oldest are evicted first.
/// </summary>
public sealed record CommandResultCache
{
    /// <summary>
    /// Clients retry for only seconds, so the window can be short. It bounds the snapshot size (about 100 bytes per
    /// command).
    /// </summary>
    public const int MaxCommands = 4096;

    /// <summary>Messages are truncated to this length, because a refusal may quote megabytes of input.</summary>
    private const int MaxMessageLength = 1000;

    private ImmutableSortedDictionary<Guid, CommandResult> Results { get; init; } =
        ImmutableSortedDictionary<Guid, CommandResult>.Empty;

    private ImmutableQueue<Guid> Order { get; init; } = [];

    public static CommandResultCache Empty { get; } = new();

    public int Count => Results.Count;

    public CommandResult? Find(Guid id) => Results.GetValueOrDefault(id);

    public CommandResultCache Add(Guid id, CommandResult result)
    {
        if (result.Message.Length > MaxMessageLength)
        {
            result = result.Clone();
            result.Message = result.Message[..MaxMessageLength];
        }

        ImmutableSortedDictionary<Guid, CommandResult> results = Results.Add(id, result);
        ImmutableQueue<Guid> order = Order.Enqueue(id);
        while (results.Count > MaxCommands)
        {
            order = order.Dequeue(out Guid oldest);
            results = results.Remove(oldest);
        }

        return new CommandResultCache { Results = results, Order = order };
    }

    /// <summary>Returns the cached results, oldest first.</summary>
    public IEnumerable<KeyValuePair<Guid, CommandResult>> GetEntries() =>
        Order.Select(id => KeyValuePair.Create(id, Results[id]));
}
