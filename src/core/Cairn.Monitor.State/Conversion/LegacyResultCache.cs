using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Monitor.State.Conversion;

/// <summary>
/// The results of the latest commands by ID, with which release 0.1 recognized retries. Its log contains those retries,
/// which must not be applied when it is replayed. The cache is used only below <see cref="FeatureLevel.Release02"/>.
/// </summary>
internal sealed record LegacyResultCache
{
    private const int MaxCommands = 4096;

    private ImmutableSortedDictionary<Guid, CommandResult> Results { get; init; } =
        ImmutableSortedDictionary<Guid, CommandResult>.Empty;

    private ImmutableQueue<Guid> Order { get; init; } = [];

    public static LegacyResultCache Empty { get; } = new();

    public CommandResult? Find(Guid id) => Results.GetValueOrDefault(id);

    public LegacyResultCache Add(Guid id, CommandResult result)
    {
        ImmutableSortedDictionary<Guid, CommandResult> results = Results.Add(id, result);
        ImmutableQueue<Guid> order = Order.Enqueue(id);
        while (results.Count > MaxCommands)
        {
            order = order.Dequeue(out Guid oldest);
            results = results.Remove(oldest);
        }

        return new LegacyResultCache { Results = results, Order = order };
    }

    /// <summary>Returns the cached results, oldest first.</summary>
    public IEnumerable<KeyValuePair<Guid, CommandResult>> GetEntries() =>
        Order.Select(id => KeyValuePair.Create(id, Results[id]));
}
