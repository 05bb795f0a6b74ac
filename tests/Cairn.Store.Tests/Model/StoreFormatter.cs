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
    // The pages are short, so that listings must continue from a cursor.
    private const int ObjectsPerPage = 3;
    private const int OmapEntriesPerPage = 2;

    /// <summary>The snapshot whose clones are skipped in the listing by namespace.</summary>
    private const ulong SkippedSnapshot = 2;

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

            List<ObjectId> ids = await AppendObjectsAsync(text, store, pg);
            Assert.Equal(ids.Where(IsListedByNamespace).Order(), ListByNamespace(store, pg).Order());
        }

        return text.ToString();
    }

    /// <summary>Appends all objects of a PG and their clones, and returns their IDs.</summary>
    private static async Task<List<ObjectId>> AppendObjectsAsync(StringBuilder text, StoreView store, PgId pg)
    {
        List<ObjectId> ids = [];
        var page = store.ListObjects(pg, null, ObjectsPerPage);
        while (page.Count > 0)
        {
            var withClones = page.SelectMany(head => ListWithClones(store, pg, head).OrderBy(static o => o.Id));
            foreach ((ObjectId id, ObjectStat stat) in withClones)
            {
                // The read extends beyond the end of the object, where the store must return nothing.
                int length = (int)stat.Size + 10;
                using StoreBuffer? data = await store.ReadAsync(
                    pg,
                    id,
                    0,
                    length,
                    CacheMode.Random,
                    CancellationToken.None
                );
                AppendObject(text, id, stat, data!.Memory.Span, store.GetXattrs(pg, id), ListOmap(store, pg, id));
                ids.Add(id);
            }

            page = store.ListObjects(pg, page[^1].Id, ObjectsPerPage);
        }

        return ids;
    }

    private static IEnumerable<KeyValuePair<string, byte[]>> ListOmap(StoreView store, PgId pg, ObjectId id)
    {
        OmapRange rest = new("", null);
        while (true)
        {
            var page = store.ListOmap(pg, id, rest, OmapEntriesPerPage);
            if (page.Count == 0)
            {
                yield break;
            }

            KeyValuePair<string, byte[]> last = page[^1];
            Assert.Equal(last.Value, store.GetOmap(pg, id, last.Key));
            foreach (KeyValuePair<string, byte[]> entry in page)
            {
                yield return entry;
            }

            rest = rest.After(last.Key);
        }
    }

    private static bool IsListedByNamespace(ObjectId id)
    {
        bool isHeadInDefaultNamespace = id.Snapshot == ObjectId.Head && id.Namespace.Length == 0;
        return !isHeadInDefaultNamespace && !IsSkipped(id);
    }

    private static bool IsSkipped(ObjectId id) => id.Snapshot == SkippedSnapshot;

    private static List<ObjectId> ListByNamespace(StoreView store, PgId pg)
    {
        List<ObjectId> found = [];
        while (true)
        {
            var page = store.ListByNamespace(pg, found.LastOrDefault(), ObjectsPerPage, IsSkipped);
            if (page.Count == 0)
            {
                return found.FindAll(static id => !IsSkipped(id) && !id.IsPending);
            }

            found.AddRange(page);
        }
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
