using System.Collections.Immutable;

namespace Cairn.Maps.Namespaces;

/// <summary>
/// A server that exited or lost its lock on a namespace while it had clients. Those clients may reconnect and continue
/// writing as if nothing had happened, so the next server at that endpoint uses this record to find out whether another
/// writer intervened. Only the maps and the log of release 0.1 have these records.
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

    /// <summary>
    /// Returns a namespace's previous servers, newest first, after a writer has acquired its lock. A previous server is
    /// a former writer whose clients may reconnect, and its name is the endpoint at which they do. It is marked as
    /// taken over if what those clients have cached can no longer be trusted.
    /// </summary>
    /// <param name="state">The namespace's state before the takeover.</param>
    /// <param name="writer">The writer that acquires the namespace.</param>
    /// <param name="others">The writers that continue to write alongside it.</param>
    public static ImmutableArray<PreviousServer> UpdateAfterAcquire(
        NamespaceState state,
        NamespaceWriter writer,
        ImmutableArray<NamespaceWriter> others
    )
    {
        // Displaced writers are the current ones that do not continue. They are the newest entries, so they come first.
        // They lose the lock without releasing it, so they are taken over even if they allowed sharing.
        List<PreviousServer> servers = [];
        foreach (NamespaceWriter displaced in state.Writers.Except(others))
        {
            servers.Add(new PreviousServer(displaced.Endpoint, displaced.IsShared, IsTakenOver: true));
        }

        // The new writer also makes the caches of earlier clients stale, unless both sides expect concurrent writers.
        foreach (PreviousServer server in state.PreviousServers)
        {
            bool canShare = server.IsShared && writer.IsShared;
            servers.Add(server with { IsTakenOver = server.IsTakenOver || !canShare });
        }

        // An endpoint that a current writer serves is not a previous server.
        servers.RemoveAll(candidate => candidate.Name == writer.Endpoint);
        servers.RemoveAll(candidate => others.Any(other => other.HasEndpoint(candidate.Name)));
        return KeepNewestPerEndpoint(servers);
    }

    /// <summary>Returns a namespace's previous servers after a writer has stopped writing, newest first.</summary>
    /// <param name="writer">The writer that stops writing.</param>
    /// <param name="isForced">Whether the writer was evicted, rather than releasing the namespace itself.</param>
    public static ImmutableArray<PreviousServer> UpdateAfterRelease(
        NamespaceState state,
        NamespaceWriter writer,
        bool isForced
    )
    {
        var released = new PreviousServer(writer.Endpoint, writer.IsShared, IsTakenOver: isForced);
        return KeepNewestPerEndpoint(state.PreviousServers.Insert(0, released));
    }

    /// <summary>
    /// Keeps the newest entry for each endpoint, up to the limit. Writers that were not servers are dropped.
    /// </summary>
    private static ImmutableArray<PreviousServer> KeepNewestPerEndpoint(IEnumerable<PreviousServer> newestFirst)
    {
        IEnumerable<PreviousServer> servers = newestFirst.Where(static server => server.Name.Length > 0);
        return [.. servers.DistinctBy(static server => server.Name).Take(MaxEntries)];
    }
}
