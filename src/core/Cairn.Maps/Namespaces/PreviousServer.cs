using System.Collections.Immutable;

namespace Cairn.Maps.Namespaces;

/// <summary>
/// A server that exited or lost its lock on a namespace while it had clients. Those clients may reconnect and continue
/// writing as if nothing had happened, so the next server at that endpoint uses this record to find out whether another
/// writer intervened.
/// </summary>
/// <param name="Name">See <see cref="NamespaceWriter.Endpoint"/>.</param>
/// <param name="IsShared">Whether its clients expect concurrent writers.</param>
/// <param name="IsTakenOver">
/// Whether another writer has since written, or was about to. If so, the state that its clients have cached is stale.
/// </param>
public sealed record PreviousServer(string Name, bool IsShared, bool IsTakenOver)
{
    /// <summary>
    /// The list is bounded because every map carries it. Older entries are dropped, along with the fact that they had
    /// clients.
    /// </summary>
    private const int MaxEntries = 32;

    /// <param name="state">The namespace's state before the takeover.</param>
    /// <param name="writer">The writer that acquires the namespace.</param>
    /// <param name="others">The writers that continue to write alongside it.</param>
    public static ImmutableArray<PreviousServer> UpdateAfterAcquire(
        NamespaceState state,
        NamespaceWriter writer,
        ImmutableArray<NamespaceWriter> others
    ) =>
        Trim(
            state
                .Writers.Except(others)
                .Select(static w => new PreviousServer(w.Endpoint, w.IsShared, IsTakenOver: true))
                .Concat(
                    state.PreviousServers.Select(f =>
                        f with
                        {
                            IsTakenOver = f.IsTakenOver || !f.IsShared || !writer.IsShared,
                        }
                    )
                )
                .Where(f => f.Name != writer.Endpoint && !others.Any(o => o.HasEndpoint(f.Name)))
        );

    /// <param name="writer">The writer that stops writing.</param>
    /// <param name="isForced">Whether the writer was evicted, rather than releasing the namespace itself.</param>
    public static ImmutableArray<PreviousServer> UpdateAfterRelease(
        NamespaceState state,
        NamespaceWriter writer,
        bool isForced
    ) => Trim(state.PreviousServers.Insert(0, new PreviousServer(writer.Endpoint, writer.IsShared, isForced)));

    private static ImmutableArray<PreviousServer> Trim(IEnumerable<PreviousServer> servers) =>
        [.. servers.Where(static p => p.Name.Length > 0).DistinctBy(static p => p.Name).Take(MaxEntries)];
}
