using System.Collections.Immutable;
using System.Globalization;
using System.Text;
using Cairn.Common;
using Cairn.Maps.Monitors;

namespace Cairn.Maps.Auth;

/// <summary>
/// The effective object permissions of one entity: its capabilities, unless it is blocklisted. The result for the most
/// recent map is cached, because every operation checks it and capabilities must be parsed from text.
/// </summary>
/// <param name="entity">
/// The name in the entity's certificate, such as <c>client.backup</c>. Daemons have full access.
/// </param>
/// <param name="generation">The generation of the entity's certificate.</param>
/// <param name="keyId">The ID of the certificate's key.</param>
/// <param name="gateway">
/// The client or monitor that acts for the entity, or null. The certificate is then the gateway's.
/// </param>
public sealed class ClientPermissions(string entity, uint generation = 0, ulong keyId = 0, string? gateway = null)
{
    private const uint DaemonEntityHash = 1;
    private const uint MinClientEntityHash = 2;

    // The cache entry is replaced atomically, so any thread may read it.
    private volatile CacheEntry? _cacheEntry;

    public string Entity { get; } = entity;

    /// <summary>
    /// A hash that distinguishes this entity's requests from those of other entities with the same client number. Never
    /// 0.
    /// </summary>
    public uint EntityHash { get; } = GetEntityHash(entity);

    public bool IsMonitor { get; } = entity.StartsWith("mon.", StringComparison.Ordinal);

    private bool IsClient { get; } = entity.StartsWith("client.", StringComparison.Ordinal);

    /// <summary>
    /// Returns the <see cref="EntityHash"/> for a name. All daemons share a hash that no client can have. The monitors
    /// keep the clients' hashes distinct.
    /// </summary>
    public static uint GetEntityHash(string name)
    {
        if (!name.StartsWith("client.", StringComparison.Ordinal))
        {
            return DaemonEntityHash;
        }

        uint crc = Crc32C.Compute(Encoding.UTF8.GetBytes(name));
        return Math.Max(MinClientEntityHash, crc);
    }

    public OsdCaps GetCaps(OsdMap map) => GetCacheEntry(map).Caps;

    /// <summary>
    /// Returns an error message if the entity's certificate was revoked, in which case it has no capabilities, or null
    /// if the certificate is valid.
    /// </summary>
    public string? GetRevocationMessage(OsdMap map) => GetCacheEntry(map).Revocation;

    /// <summary>Whether the client, its gateway or this process of the client is blocklisted.</summary>
    /// <param name="incarnation">
    /// The random number that the client chose at startup. It allows a single process to be blocklisted.
    /// </param>
    public bool IsBlocklisted(OsdMap map, ulong incarnation)
    {
        if (map.Blocklist.IsEmpty || !IsClient)
        {
            return false;
        }

        CacheEntry entry = GetCacheEntry(map);
        return entry.IsBlocklisted || entry.BlocklistedIncarnations.Contains(incarnation);
    }

    /// <summary>Whether the client has no access at all, in which case its requests are not worth buffering.</summary>
    public bool HasNoAccess(OsdMap map)
    {
        if (!IsClient)
        {
            return false;
        }

        CacheEntry entry = GetCacheEntry(map);
        return entry.IsBlocklisted || entry.Caps.IsEmpty;
    }

    private CacheEntry GetCacheEntry(OsdMap map)
    {
        CacheEntry? entry = _cacheEntry;
        if (entry is null || !entry.IsValidFor(map))
        {
            entry = CreateCacheEntry(map);
            _cacheEntry = entry;
        }

        return entry;
    }

    /// <summary>
    /// Computes the entity's permissions in a map. It has no capabilities if its certificate has been revoked, or if
    /// its gateway is not allowed to act for it.
    /// </summary>
    private CacheEntry CreateCacheEntry(OsdMap map)
    {
        string certificateOwner = gateway ?? Entity;
        string? revocation = FindDenialReason(map, certificateOwner);
        OsdCaps caps = revocation is null ? GetGrantedCaps(map) : OsdCaps.Parse(""); // Empty text grants nothing.
        bool isBlocklisted = map.Blocklist.ContainsKey(Entity) || map.Blocklist.ContainsKey(certificateOwner);
        return new CacheEntry(
            map.Auth,
            map.Blocklist,
            map.Revocations,
            map.Monitors,
            revocation,
            caps,
            isBlocklisted,
            FindBlocklistedIncarnations(map)
        );
    }

    /// <summary>
    /// Returns why the certificate is revoked or the gateway may not act for the entity, or null if neither applies.
    /// </summary>
    private string? FindDenialReason(OsdMap map, string certificateOwner)
    {
        string? revocation = map.Revocations.GetRevocationMessage(certificateOwner, generation, keyId, map.Epoch);
        if (revocation is null && gateway is not null)
        {
            return MonCaps.GetActAsDenial(map, gateway, Entity);
        }

        return revocation;
    }

    private OsdCaps GetGrantedCaps(OsdMap map) =>
        IsClient ? OsdCaps.Parse(ClientCaps.Get(map, Entity).Osd) : OsdCaps.All;

    /// <summary>Returns the incarnations in this entity's blocklist entries of the form ENTITY:INCARNATION.</summary>
    private ImmutableArray<ulong> FindBlocklistedIncarnations(OsdMap map)
    {
        string prefix = Entity + ":";
        IEnumerable<string> keys = map.Blocklist.Keys.Where(key => key.StartsWith(prefix, StringComparison.Ordinal));
        return [.. keys.Select(key => ParseIncarnation(key.AsSpan(prefix.Length)))];
    }

    private static ulong ParseIncarnation(ReadOnlySpan<char> text) =>
        ulong.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out ulong incarnation) ? incarnation : 0;

    /// <summary>The entity's permissions, and the parts of the map from which they were computed.</summary>
    private sealed record CacheEntry(
        ImmutableSortedDictionary<string, ClientCaps> Auth,
        ImmutableSortedDictionary<string, long> Blocklist,
        RevocationList Revocations,
        MonitorMap Monitors,
        string? Revocation,
        OsdCaps Caps,
        bool IsBlocklisted,
        ImmutableArray<ulong> BlocklistedIncarnations
    )
    {
        public bool IsValidFor(OsdMap map) =>
            ReferenceEquals(Auth, map.Auth)
            && ReferenceEquals(Blocklist, map.Blocklist)
            && ReferenceEquals(Revocations, map.Revocations)
            && ReferenceEquals(Monitors, map.Monitors);
    }
}
