using System.Collections.Immutable;

namespace Cairn.Maps.Namespaces;

/// <summary>
/// The state that the map holds for a namespace: which processes can write it, and whether it is being removed. Most
/// namespaces have no such state.
/// </summary>
public sealed record NamespaceState(NamespaceId Id)
{
    // `with` copies this field, so it is valid only for the instance that it refers to.
    private CachedEncoding? _encoding;

    /// <summary>
    /// The epoch of the most recent change. A request based on an older map is rejected, so at most one of two
    /// concurrent takeovers succeeds.
    /// </summary>
    public Epoch Generation { get; init; }

    /// <summary>
    /// The processes that are allowed to write, in order of arrival. If there are none, any client with the capability
    /// can write, unless the namespace belongs to a volume.
    /// </summary>
    public ImmutableArray<NamespaceWriter> Writers { get; init; } = [];

    /// <summary>The guests that have lost the lock of a volume, and must not get it again.</summary>
    public ImmutableArray<NamespaceWriter> FencedGuests { get; init; } = [];

    /// <summary>The incoming holder in the live migration of a volume's guest, or null. It cannot write yet.</summary>
    public NamespaceWriter? Successor { get; init; }

    /// <summary>What release 0.1 recorded instead of <see cref="FencedGuests"/>.</summary>
    public ImmutableArray<PreviousServer> PreviousServers { get; init; } = [];

    /// <summary>
    /// The hosts that can access the volume or one of its snapshots. The messages are never modified.
    /// </summary>
    public ImmutableArray<Wire.Publication> Publications { get; init; } = [];

    /// <summary>Null unless the namespace is in the trash.</summary>
    public NamespaceTrashInfo? Removal { get; init; }

    /// <summary>Whether the state holds no information and can be dropped.</summary>
    public bool IsEmpty =>
        Writers.IsEmpty
        && FencedGuests.IsEmpty
        && Successor is null
        && PreviousServers.IsEmpty
        && Publications.IsEmpty
        && Removal is null;

    /// <summary>
    /// This state's part of the map encoding. It is cached, because an epoch changes only a few of thousands of
    /// namespaces.
    /// </summary>
    internal byte[] Encoding
    {
        get
        {
            CachedEncoding? cached = _encoding;
            if (cached is null || !ReferenceEquals(cached.State, this))
            {
                cached = new CachedEncoding(this, NamespaceCodec.Encode(this));
                _encoding = cached;
            }

            return cached.Bytes;
        }
    }

    /// <summary>The number of bytes that this state adds to the map.</summary>
    public int GetEncodedSize() => Encoding.Length;

    /// <summary>
    /// Returns the entry of a process, or null. If several of its attachments share the lock, it returns the oldest.
    /// </summary>
    public NamespaceWriter? FindWriter(string entity, ulong incarnation)
    {
        NamespaceWriter? oldest = null;
        foreach (NamespaceWriter writer in Writers)
        {
            if (writer.Matches(entity, incarnation) && (oldest is null || writer.Since < oldest.Since))
            {
                oldest = writer;
            }
        }

        return oldest;
    }

    /// <param name="snapshot">The snapshot that a published clone depends on, or 0 for the volume itself.</param>
    public Wire.Publication? FindPublication(string entity, ulong snapshot = 0)
    {
        foreach (Wire.Publication publication in Publications)
        {
            if (publication.Snapshot == snapshot && publication.Entity == entity)
            {
                return publication;
            }
        }

        return null;
    }

    /// <summary>
    /// Returns why a client process must not write to this namespace, or null if it may. The namespace's writers are
    /// the processes that hold its lock, and the incarnation distinguishes the processes of one client.
    /// </summary>
    /// <param name="startedIn">The epoch of the map with which the client started the write.</param>
    public string? GetFenceReason(string entity, ulong incarnation, Epoch startedIn)
    {
        if (Removal is not null)
        {
            return $"namespace '{Id.Name}' is in the trash";
        }

        // A current writer can write, except with operations that it started before it acquired the lock.
        NamespaceWriter? writer = FindWriter(entity, incarnation);
        if (writer is not null)
        {
            bool startedBeforeLock = startedIn < writer.Since;
            return startedBeforeLock ? FormatStaleOperationError(entity, writer) : null;
        }

        if (!Writers.IsEmpty)
        {
            return $"namespace '{Id.Name}' has been taken over by {string.Join(", ", Writers)}";
        }

        // A namespace without writers is open to all clients, unless it belongs to a volume.
        return VolumeNamespace.IsVolume(Id.Name) ? VolumeNamespace.FormatNotLockedError(Id.Name) : null;
    }

    private string FormatStaleOperationError(string entity, NamespaceWriter writer) =>
        $"stale operation: {entity} issued it before acquiring the lock "
        + $"on namespace '{Id.Name}' in epoch {writer.Since}";

    private sealed class CachedEncoding(NamespaceState state, byte[] bytes)
    {
        public NamespaceState State => state;

        public byte[] Bytes => bytes;
    }
}
