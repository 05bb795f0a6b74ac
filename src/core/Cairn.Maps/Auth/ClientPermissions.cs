using System.Collections.Immutable;
using System.Globalization;
using System.Text;
using Cairn.Common;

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
/// <param name="gateway">The client that acts for the entity, or null. The certificate is then the gateway's.</param>
public sealed class ClientPermissions(string entity, uint generation = 0, ulong keyId = 0, string? gateway = null)
{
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
    /// Daemons share a value that no client can have. The monitors keep the clients' values distinct.
    /// </summary>
    public static uint GetEntityHash(string name) =>
        name.StartsWith("client.", StringComparison.Ordinal)
            ? Math.Max(2, Crc32C.Compute(Encoding.UTF8.GetBytes(name)))
            : 1;

    public OsdCaps GetCaps(OsdMap map) => GetCacheEntry(map).Caps;

    /// <summary>
    /// Returns an error message if the entity's certificate was revoked, in which case it has no capabilities, or null
    /// if the certificate is valid.
    /// </summary>
    public string? GetRevocationMessage(OsdMap map) => GetCacheEntry(map).Revocation;

    /// <param name="incarnation">
    /// The random number that the client chose at startup. It allows a single process to be blocklisted.
    /// </param>
    public bool IsBlocklisted(OsdMap map, ulong incarnation) =>
        !map.Blocklist.IsEmpty
        && IsClient
        && (
            GetCacheEntry(map) is { IsBlocklisted: true }
            || GetCacheEntry(map).BlocklistedIncarnations.Contains(incarnation)
        );

    /// <summary>Whether the client has no access at all, in which case its requests are not worth buffering.</summary>
    public bool HasNoAccess(OsdMap map) =>
        IsClient && GetCacheEntry(map) is var cacheEntry && (cacheEntry.IsBlocklisted || cacheEntry.Caps.IsEmpty);

    private CacheEntry GetCacheEntry(OsdMap map)
    {
        CacheEntry? cacheEntry = _cacheEntry;
        if (
            cacheEntry is null
            || !ReferenceEquals(cacheEntry.Auth, map.Auth)
            || !ReferenceEquals(cacheEntry.Blocklist, map.Blocklist)
            || !ReferenceEquals(cacheEntry.Revocations, map.Revocations)
        )
        {
            string? revocation = map.Revocations.GetRevocationMessage(gateway ?? Entity, generation, keyId, map.Epoch)
                ?? (gateway is null ? null : MonCaps.GetActAsDenial(map, gateway, Entity));
            _cacheEntry = cacheEntry = new CacheEntry(
                map.Auth,
                map.Blocklist,
                map.Revocations,
                revocation,
                revocation is not null ? OsdCaps.Parse("")
                    : IsClient ? OsdCaps.Parse(ClientCaps.Get(map, Entity).Osd)
                    : OsdCaps.All,
                map.Blocklist.ContainsKey(Entity) || map.Blocklist.ContainsKey(gateway ?? Entity),
                FindBlocklistedIncarnations(map)
            );
        }

        return cacheEntry;
    }

    private ImmutableArray<ulong> FindBlocklistedIncarnations(OsdMap map)
    {
        string prefix = Entity + ":";
        return
        [
            .. map
                .Blocklist.Keys.Where(k => k.StartsWith(prefix, StringComparison.Ordinal))
                .Select(k =>
                    ulong.TryParse(
                        k.AsSpan(prefix.Length),
                        NumberStyles.None,
                        CultureInfo.InvariantCulture,
                        out ulong number
                    )
                        ? number
                        : 0
                ),
        ];
    }

    private sealed record CacheEntry(
        ImmutableSortedDictionary<string, ClientCaps> Auth,
        ImmutableSortedDictionary<string, long> Blocklist,
        RevocationList Revocations,
        string? Revocation,
        OsdCaps Caps,
        bool IsBlocklisted,
        ImmutableArray<ulong> BlocklistedIncarnations
    );
}
