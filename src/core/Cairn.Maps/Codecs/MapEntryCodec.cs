using System.Collections.Immutable;
using Cairn.Maps.Auth;

namespace Cairn.Maps.Codecs;

/// <summary>Encodes the dictionary entries that have the same form in a full map and in an incremental.</summary>
internal static class MapEntryCodec
{
    public static Wire.BlocklistEntry ToWire(KeyValuePair<string, long> blocklisted) =>
        new() { Entity = blocklisted.Key, UntilUnixMs = blocklisted.Value };

    public static Wire.AuthEntry ToWire(KeyValuePair<string, ClientCaps> client) =>
        new()
        {
            Entity = client.Key,
            Mon = client.Value.Mon,
            Osd = client.Value.Osd,
        };

    public static Wire.ErasureProfile ToWire(KeyValuePair<string, ImmutableSortedDictionary<string, string>> profile) =>
        new() { Name = profile.Key, Options = { PoolCodec.ToWire(profile.Value) } };

    public static Wire.SnapshotTrim ToWire(KeyValuePair<long, Epoch> trim) =>
        new() { Pool = trim.Key, Since = trim.Value.Value };
}
