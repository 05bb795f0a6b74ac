using System.Collections.Immutable;
using Cairn.Maps.Wire;

namespace Cairn.Maps.Auth;

/// <summary>
/// Which certificates count. Each certificate carries a generation, and the book has the oldest generation that still counts for each
/// entity whose keys were ever taken back. No clock has a part in that: a key is void from an epoch on, like a capability.
/// </summary>
/// <remarks>
/// A certificate is never issued with a higher generation than <see cref="OsdMap.GenerationFor"/> gives. A revocation raises the entity's
/// entry beyond that. So it revokes all existing certificates without needing a list of them.
/// </remarks>
public sealed record KeyBook
{
    /// <summary>The book of a cluster in which every certificate from the CA is valid.</summary>
    public static KeyBook Empty { get; } = new();

    /// <summary>The oldest valid generation for each entity. An entry stays forever, since a name may be reused.</summary>
    public ImmutableSortedDictionary<string, uint> Generations { get; init; } =
        ImmutableSortedDictionary.Create<string, uint>(StringComparer.Ordinal);

    /// <summary>The cluster's CAs; null if the CA has never been changed.</summary>
    public AuthorityList? Authorities { get; init; }

    /// <summary>The tokens that have not been used yet.</summary>
    public ImmutableArray<Invitation> Invitations { get; init; } = [];

    /// <summary>Whether the book is empty, so that older releases, which don't know it, can still run.</summary>
    public bool IsEmpty => Generations.IsEmpty && Authorities is null && Invitations.IsEmpty;

    /// <summary>Whether the entity's certificate of that generation was revoked.</summary>
    public bool IsVoid(string entity, uint generation) => generation < Generations.GetValueOrDefault(entity);

    /// <summary>A message that says why a certificate is invalid and what to do about it. Null if it is valid.</summary>
    public string? ObjectionTo(string entity, uint generation) => IsVoid(entity, generation)
        ? $"this certificate of {entity} was taken back: 'cairn auth issue {entity}' makes a new one"
        : null;

    internal static KeyBook FromWire(Wire.KeyBook? wire) => wire is null ? Empty : new KeyBook
    {
        Generations = wire.Generations.ToImmutableSortedDictionary(static g => g.Entity, static g => g.Oldest, StringComparer.Ordinal),
        Authorities = wire.Authorities,
        Invitations = [.. wire.Invitations],
    };

    internal Wire.KeyBook ToWire() => new()
    {
        Generations = { Generations.Select(static g => new KeyGeneration { Entity = g.Key, Oldest = g.Value }) },
        Authorities = Authorities,
        Invitations = { Invitations },
    };
}
