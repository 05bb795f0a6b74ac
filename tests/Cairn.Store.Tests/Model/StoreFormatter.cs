using System.Globalization;
using System.Text;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Store.Reading;

namespace Cairn.Store.Tests.Model;

/// <summary>
/// Formats a store's entire content as text, using its public interface. Equal text means equal stores.
/// </summary>
internal static class StoreFormatter
{
    public static Task<string> Describe(ObjectStore store) => Describe(store.View);

    public static async Task<string> Describe(StoreView store)
    {
        var text = new StringBuilder();
        foreach (PgId pg in store.ListCollections())
        {
            text.Append(CultureInfo.InvariantCulture, $"pg {pg}\n");
            foreach ((string key, byte[] value) in store.ListMeta(pg, "", "\uffff"))
            {
                Assert.Equal(value, store.GetMeta(pg, key));
                text.Append(CultureInfo.InvariantCulture, $" meta {key}={FormatDigest(value)}\n");
            }

            foreach ((Eversion version, byte[] value) in store.ListLog(pg))
            {
                text.Append(CultureInfo.InvariantCulture, $" log {version}={FormatDigest(value)}\n");
            }

            ObjectId? after = null;
            List<ObjectId> ids = [];
            while (store.ListObjects(pg, after, 3) is { Count: > 0 } page)
            {
                foreach (
                    (ObjectId id, ObjectStat stat) in page.SelectMany(o =>
                        ListWithClones(store, pg, o).OrderBy(static s => s.Id)
                    )
                )
                {
                    using StoreBuffer? data = await store.ReadAsync(
                        pg,
                        id,
                        0,
                        (int)stat.Size + 10,
                        CacheMode.Random,
                        CancellationToken.None
                    );
                    AppendObject(text, id, stat, data!.Memory.Span, store.GetXattrs(pg, id), ListOmap(store, pg, id));
                    ids.Add(id);
                }

                after = page[^1].Id;
            }

            Assert.Equal(
                ids.Where(static id => id.Snapshot != 2 && (id.Snapshot != ObjectId.Head || id.Namespace.Length > 0))
                    .Order(),
                ListByNamespace(store, pg, skipped: 2).Order()
            );
        }

        return text.ToString();
    }

    private static IEnumerable<KeyValuePair<string, byte[]>> ListOmap(StoreView store, PgId pg, ObjectId id)
    {
        for (
            OmapRange rest = new("", null);
            store.ListOmap(pg, id, rest, 2) is [.., var last] page;
            rest = rest.After(last.Key)
        )
        {
            Assert.Equal(last.Value, store.GetOmap(pg, id, last.Key));
            foreach (KeyValuePair<string, byte[]> entry in page)
            {
                yield return entry;
            }
        }
    }

    private static List<ObjectId> ListByNamespace(StoreView store, PgId pg, ulong skipped)
    {
        List<ObjectId> found = [];
        while (store.ListByNamespace(pg, found.LastOrDefault(), 3, id => id.Snapshot == skipped) is [_, ..] page)
        {
            found.AddRange(page);
        }

        return found.FindAll(id => id.Snapshot != skipped && !id.IsPending);
    }

    private static IEnumerable<(ObjectId Id, ObjectStat Stat)> ListWithClones(
        StoreView store,
        PgId pg,
        (ObjectId Id, ObjectStat Stat) listed
    )
    {
        Assert.True(store.TryStat(pg, listed.Id, out ObjectStat stat));
        Assert.Equal(listed.Stat, stat);
        yield return listed;
        for (ulong older = stat.OlderClone; older != 0; older = stat.OlderClone)
        {
            Assert.True(store.TryStat(pg, listed.Id.AtSnapshot(older), out stat));
            yield return (listed.Id.AtSnapshot(older), stat);
        }
    }

    public static void AppendObject(
        StringBuilder text,
        ObjectId id,
        ObjectStat stat,
        ReadOnlySpan<byte> data,
        IEnumerable<KeyValuePair<string, byte[]>> xattrs,
        IEnumerable<KeyValuePair<string, byte[]>> omap
    )
    {
        text.Append(
            CultureInfo.InvariantCulture,
            $" {id} size={stat.Size} version={stat.Version} at={stat.ModifiedUnixMs} data={FormatDigest(data)}"
        );
        if (stat.Since != 0 || stat.IsWhiteout)
        {
            text.Append(CultureInfo.InvariantCulture, $" since={stat.Since}{(stat.IsWhiteout ? " gone" : "")}");
        }

        text.Append('\n');
        foreach ((string name, byte[] value) in xattrs)
        {
            text.Append(CultureInfo.InvariantCulture, $"  xattr {name}={FormatDigest(value)}\n");
        }

        foreach ((string key, byte[] value) in omap)
        {
            text.Append(CultureInfo.InvariantCulture, $"  omap {key}={FormatDigest(value)}\n");
        }
    }

    public static string FormatDigest(ReadOnlySpan<byte> bytes) =>
        string.Create(CultureInfo.InvariantCulture, $"{bytes.Length}:{Crc32C.Compute(bytes):x8}");
}
