using System.Collections.Immutable;
using Cairn.Maps.Wire;

namespace Cairn.Maps.Auth;

/// <summary>
/// Records which certificates are valid. Each certificate carries a generation, and the list holds the oldest valid
/// generation of every entity whose keys have been revoked. Revocation does not depend on clocks: it takes effect at an
/// epoch, like a capability change.
/// </summary>
/// <remarks>
/// A certificate is never issued with a higher generation than <see cref="OsdMap.GetNextCertGeneration"/> returns. A
/// revocation raises the entity's entry above that value, which revokes all existing certificates without having to
/// enumerate them.
/// </remarks>
public sealed record RevocationList
{
    /// <summary>How far a genuine generation can be ahead of the epoch of an outdated map.</summary>
    private const long MaxGenerationLead = 1 << 24;

    /// <summary>The list of a cluster in which every certificate issued by the CA is valid.</summary>
    public static RevocationList Empty { get; } = new();

    /// <summary>
    /// The oldest valid generation of each entity. Entries are never removed, because a name may be reused.
    /// </summary>
    public ImmutableSortedDictionary<string, uint> Generations { get; init; } =
        ImmutableSortedDictionary.Create<string, uint>(StringComparer.Ordinal);

    /// <summary>
    /// For each entity whose latest revocation was caused by a new certificate, the ID of that certificate's key. The
    /// earlier certificates for that same key remain valid, so one can be stored before anything is revoked. The keys
    /// that <c>auth revoke-others</c> keeps are spared in the same way.
    /// </summary>
    public ImmutableSortedDictionary<string, ulong> SparedKeys { get; init; } =
        ImmutableSortedDictionary.Create<string, ulong>(StringComparer.Ordinal);

    /// <summary>
    /// The certificates that were revoked individually. An entity's entries are dropped when all its keys are revoked.
    /// </summary>
    public ImmutableSortedSet<(string Entity, ulong KeyId)> Keys { get; init; } =
        ImmutableSortedSet.Create<(string, ulong)>(Comparer<(string, ulong)>.Create(CompareKeys));

    /// <summary>The cluster's trusted CAs, or null if the CA has never been rotated.</summary>
    public TrustedCaList? TrustedCas { get; init; }

    /// <summary>The join tokens that have not been used yet.</summary>
    public ImmutableArray<JoinTokenEntry> JoinTokens { get; init; } = [];

    /// <summary>
    /// The encryption settings, or null if none has ever been set. See <see cref="OsdMap.Encryption"/>.
    /// </summary>
    public EncryptionPolicy? Encryption { get; init; }

    /// <summary>The stored form of <see cref="OsdMap.RequiredOsdLevel"/>.</summary>
    /// <remarks>Source: Ceph, <c>require_osd_release</c>.</remarks>
    public uint RequiredOsdLevel { get; init; }

    /// <summary>Whether the list is empty, in which case it is omitted from the encoded map.</summary>
    public bool IsEmpty =>
        Generations.IsEmpty
        && Keys.IsEmpty
        && TrustedCas is null
        && JoinTokens.IsEmpty
        && Encryption is null
        && RequiredOsdLevel == 0;

    /// <summary>Whether the entity's certificate of that generation was revoked.</summary>
    /// <param name="keyId">The ID of the certificate's key, or 0 if it is unknown.</param>
    public bool IsRevoked(string entity, uint generation, ulong keyId = 0)
    {
        if (keyId != 0 && Keys.Contains((entity, keyId)))
        {
            return true;
        }

        return generation < Generations.GetValueOrDefault(entity) && !IsSpared(entity, keyId);
    }

    private bool IsSpared(string entity, ulong keyId) => keyId != 0 && SparedKeys.GetValueOrDefault(entity) == keyId;

    /// <summary>
    /// Returns a message that explains why a certificate is invalid and what to do about it, or null if it is valid.
    /// </summary>
    /// <param name="keyId">
    /// The ID of the certificate's key, or 0 if it is unknown or the certificate is a short-lived one.
    /// </param>
    /// <param name="epoch">
    /// The epoch of the map. A revocation also covers certificates whose generation is far beyond it, which no later
    /// one could reach.
    /// </param>
    public string? GetRevocationMessage(string entity, uint generation, ulong keyId = 0, Epoch epoch = default)
    {
        bool isFarAhead = keyId != 0 && generation > epoch.Value + MaxGenerationLead;
        bool isRevoked = IsRevoked(entity, generation, keyId) || (isFarAhead && Generations.ContainsKey(entity));
        if (!isRevoked)
        {
            return null;
        }

        return $"this certificate for {entity} has been revoked; to get a new one, "
            + $"run 'cairn auth token {entity} --keep-old' on a host that still has access, "
            + "and then run 'echo TOKEN | cairn auth join -' on this host. If this host has the CA key, "
            + $"run 'cairn auth issue {entity} --keep-old' instead";
    }

    internal static RevocationList FromWire(Wire.TrustState? wire)
    {
        if (wire is null)
        {
            return Empty;
        }

        IEnumerable<KeyGeneration> withSparedKey = wire.Generations.Where(static g => g.SparedKeyId != 0);
        return new RevocationList
        {
            Generations = wire.Generations.ToImmutableSortedDictionary(
                static g => g.Entity,
                static g => g.MinGeneration,
                StringComparer.Ordinal
            ),
            SparedKeys = withSparedKey.ToImmutableSortedDictionary(
                static g => g.Entity,
                static g => g.SparedKeyId,
                StringComparer.Ordinal
            ),
            Keys = Empty.Keys.Union(wire.RevokedKeys.Select(static k => (k.Entity, k.KeyId))),
            TrustedCas = wire.TrustedCas,
            Encryption = wire.Encryption,
            RequiredOsdLevel = wire.RequiredOsdLevel,
            JoinTokens = [.. wire.JoinTokens],
        };
    }

    internal Wire.TrustState ToWire() =>
        new()
        {
            Generations = { Generations.Select(ToWire) },
            TrustedCas = TrustedCas,
            Encryption = Encryption,
            RequiredOsdLevel = RequiredOsdLevel,
            JoinTokens = { JoinTokens },
            RevokedKeys = { Keys.Select(static k => new RevokedKey { Entity = k.Entity, KeyId = k.KeyId }) },
        };

    private KeyGeneration ToWire(KeyValuePair<string, uint> generation) =>
        new()
        {
            Entity = generation.Key,
            MinGeneration = generation.Value,
            SparedKeyId = SparedKeys.GetValueOrDefault(generation.Key),
        };

    private static int CompareKeys((string Entity, ulong KeyId) a, (string Entity, ulong KeyId) b)
    {
        int byEntity = string.CompareOrdinal(a.Entity, b.Entity);
        return byEntity != 0 ? byEntity : a.KeyId.CompareTo(b.KeyId);
    }
}
