using System.Collections.Immutable;

namespace Cairn.Maps.Namespaces;

/// <summary>
/// What the map says of a namespace beyond the objects in it: who may write it, and whether it is to go. Most namespaces have nothing to
/// say, and no such state.
/// </summary>
public sealed record NamespaceState(NamespaceId Id)
{
    // `with` copies this field, so it is valid only for the state that it names.
    private EncodingOf? _encoding;

    /// <summary>
    /// The epoch of its newest change. Who decided by an older map is refused, so that of two who take it at most one succeeds.
    /// </summary>
    public Epoch Generation { get; init; }

    /// <summary>
    /// The processes that may write, in order of arrival. If there are none, any client with the capability may write, unless the namespace
    /// is a volume's.
    /// </summary>
    public ImmutableArray<NamespaceWriter> Writers { get; init; } = [];

    /// <summary>The places where clients of former writers may reconnect, newest first.</summary>
    public ImmutableArray<FormerPlace> Former { get; init; } = [];

    /// <summary>Null unless the namespace is in the trash.</summary>
    public NamespaceRemoval? Removal { get; init; }

    /// <summary>Whether the state holds no information, and need not be kept.</summary>
    public bool IsEmpty => Writers.IsEmpty && Former.IsEmpty && Removal is null;

    /// <summary>This state's part of the map's encoding. It is cached, since an epoch changes few of thousands of namespaces.</summary>
    internal byte[] Encoding => _encoding is { } known && ReferenceEquals(known.State, this)
        ? known.Bytes
        : (_encoding = new EncodingOf(this, NamespaceCodec.Encode(this))).Bytes;

    /// <summary>
    /// Whether another writer has taken the namespace since the one at this place. Clients that reconnect there don't know that.
    /// </summary>
    public bool IsTakenFrom(string place) => Former.Any(f => f.IsTaken && f.Name == place);

    public NamespaceWriter? FindWriter(string entity, ulong incarnation)
    {
        foreach (NamespaceWriter writer in Writers)
        {
            if (writer.Is(entity, incarnation))
            {
                return writer;
            }
        }

        return null;
    }

    /// <inheritdoc cref="OsdMap.FenceAgainst"/>
    public string? FenceAgainst(string entity, ulong incarnation, Epoch begunIn)
    {
        if (Removal is not null)
        {
            return $"namespace '{Id.Name}' is in the trash";
        }

        if (FindWriter(entity, incarnation) is { } writer)
        {
            return begunIn >= writer.Since ? null : $"{entity} began this before it took namespace '{Id.Name}' in epoch {writer.Since}";
        }

        return !Writers.IsEmpty ? $"namespace '{Id.Name}' is written by {string.Join(", ", Writers)}, who took it over"
            : VolumeNamespace.IsOne(Id.Name) ? VolumeNamespace.UntakenText(Id.Name)
            : null;
    }

    private sealed class EncodingOf(NamespaceState state, byte[] bytes)
    {
        public NamespaceState State => state;

        public byte[] Bytes => bytes;
    }
}
