using System.Collections.Immutable;

namespace Cairn.Maps.Namespaces;

/// <summary>
/// A server wrote a namespace from there, and ended, or lost it, while it had clients. They may come back, and write on as if nothing had
/// happened: whoever serves them there learns here whether anything has.
/// </summary>
/// <param name="Name">See <see cref="NamespaceWriter.Place"/>.</param>
/// <param name="Shares">Whether its clients know that others write too.</param>
/// <param name="IsTaken">Whether others have written since, or were about to. If so, what its clients know is out of date.</param>
public sealed record FormerPlace(string Name, bool Shares, bool IsTaken)
{
    /// <summary>
    /// The list is bounded because every map carries it. Older places are forgotten, along with the fact that they had clients.
    /// </summary>
    private const int KeptMax = 32;

    /// <param name="state">The namespace's state before the takeover.</param>
    /// <param name="writer">The writer that takes the namespace.</param>
    /// <param name="others">The writers that keep writing beside it.</param>
    public static ImmutableArray<FormerPlace> AfterTake(
        NamespaceState state, NamespaceWriter writer, ImmutableArray<NamespaceWriter> others) =>
        Keep(
            state.Writers.Except(others).Select(static w => new FormerPlace(w.Place, w.Shares, IsTaken: true))
                .Concat(state.Former.Select(f => f with { IsTaken = f.IsTaken || !f.Shares || !writer.Shares }))
                .Where(f => f.Name != writer.Place && !others.Any(o => o.IsAt(f.Name))));

    /// <param name="writer">The writer that stops writing.</param>
    /// <param name="isForced">Whether the writer was evicted, rather than releasing the namespace itself.</param>
    public static ImmutableArray<FormerPlace> AfterEnd(NamespaceState state, NamespaceWriter writer, bool isForced) =>
        Keep(state.Former.Insert(0, new FormerPlace(writer.Place, writer.Shares, isForced)));

    private static ImmutableArray<FormerPlace> Keep(IEnumerable<FormerPlace> places) =>
        [.. places.Where(static p => p.Name.Length > 0).DistinctBy(static p => p.Name).Take(KeptMax)];
}
