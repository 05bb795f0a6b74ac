using System.Collections.Immutable;
using System.Globalization;
using System.Text;
using Cairn.Common;

namespace Cairn.Maps.Auth;

/// <summary>
/// What one entity may do with objects: its capabilities, unless it is banned. It keeps what it was in the map asked last: each of the
/// entity's operations asks, and capabilities are texts.
/// </summary>
/// <param name="entity">The name in its certificate, such as <c>client.backup</c>. Daemons may do everything.</param>
/// <param name="generation">That of its certificate.</param>
public sealed class ClientRights(string entity, uint generation = 0)
{
    // The cache is replaced as a whole, so any thread may read it.
    private volatile Known? _known;

    public string Entity { get; } = entity;

    /// <summary>Distinguishes this entity's requests from those of others with the same client number. It is never 0.</summary>
    public uint Mark { get; } = Math.Max(1, Crc32C.Compute(Encoding.UTF8.GetBytes(entity)));

    private bool IsClient { get; } = entity.StartsWith("client.", StringComparison.Ordinal);

    public OsdCaps CapsIn(OsdMap map) => LookUp(map).Caps;

    /// <summary>
    /// A message if the entity's certificate was revoked, which leaves it no capabilities. Null if the certificate is valid.
    /// </summary>
    public string? RevocationIn(OsdMap map) => LookUp(map).Revocation;

    /// <param name="incarnation">The random number that the client chose at startup. It lets a single process be banned.</param>
    public bool IsBanned(OsdMap map, ulong incarnation) =>
        !map.Blocklist.IsEmpty && IsClient && (LookUp(map) is { IsBanned: true } || LookUp(map).BannedIncarnations.Contains(incarnation));

    /// <summary>Whether the client may do nothing at all, so that its requests are not worth buffering.</summary>
    public bool MayNothing(OsdMap map) => IsClient && LookUp(map) is var known && (known.IsBanned || known.Caps.IsNothing);

    private Known LookUp(OsdMap map)
    {
        Known? known = _known;
        if (known is null || !ReferenceEquals(known.Auth, map.Auth) || !ReferenceEquals(known.Blocklist, map.Blocklist)
            || !ReferenceEquals(known.Keys, map.Keys))
        {
            string? revocation = map.Keys.ObjectionTo(Entity, generation);
            _known = known = new Known(
                map.Auth,
                map.Blocklist,
                map.Keys,
                revocation,
                revocation is not null ? OsdCaps.Parse("") : IsClient ? OsdCaps.Parse(ClientCaps.Of(map, Entity).Osd) : OsdCaps.All,
                map.Blocklist.ContainsKey(Entity),
                FindBannedIncarnations(map));
        }

        return known;
    }

    private ImmutableArray<ulong> FindBannedIncarnations(OsdMap map)
    {
        string prefix = Entity + ":";
        return
        [
            .. map.Blocklist.Keys.Where(k => k.StartsWith(prefix, StringComparison.Ordinal))
                .Select(k =>
                    ulong.TryParse(k.AsSpan(prefix.Length), NumberStyles.None, CultureInfo.InvariantCulture, out ulong number) ? number : 0)
        ];
    }

    private sealed record Known(
        ImmutableSortedDictionary<string, ClientCaps> Auth,
        ImmutableSortedDictionary<string, long> Blocklist,
        KeyBook Keys,
        string? Revocation,
        OsdCaps Caps,
        bool IsBanned,
        ImmutableArray<ulong> BannedIncarnations);
}
