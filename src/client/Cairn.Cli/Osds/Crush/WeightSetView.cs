using System.Collections.Immutable;
using System.Globalization;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Cli.Osds.Crush;

/// <summary>A weight set for display. It omits shadow buckets and identifies items by name.</summary>
internal sealed record WeightSetView(string Name, long Id, IReadOnlyList<WeightSetView.Bucket> Buckets)
{
    private const double One = 0x10000;

    /// <summary>The name that Ceph lists for the weight set of all pools without their own.</summary>
    private const string Compat = "(compat)";

    public static IReadOnlyList<WeightSetView> From(OsdMap map) => [.. map.Crush.ChooseArgs.Select(set => From(map, set.Key, set.Value))];

    public static string GetName(OsdMap map, long id) =>
        id == ChooseArgs.DefaultSet ? Compat
            : map.Pools.TryGetValue(id, out Pool? pool) ? pool.Name
            : id.ToString(CultureInfo.InvariantCulture);

    public void Write(TextWriter output)
    {
        output.WriteLine(Name);
        TextTable table = new("BUCKET", "ITEM", "WEIGHT", "WEIGHT SET");
        foreach (Bucket bucket in Buckets)
        {
            foreach (Item item in bucket.Items)
            {
                table.AddRow(bucket.Name, item.Name, FormatWeight(item.Weight), string.Join(' ', item.WeightSet.Select(FormatWeight)));
            }
        }

        table.Write(output);
    }

    private static WeightSetView From(OsdMap map, long id, ChooseArgs set) => new(
        GetName(map, id),
        id,
        [
            .. set.Buckets
                .Where(b => !map.Crush.Tree.IsShadow(b.Key) && !b.Value.WeightSet.IsEmpty)
                .Select(b => new Bucket(map.Crush.Tree.GetName(b.Key), b.Key, GetItems(map.Crush, map.Crush.Buckets[b.Key], b.Value))),
        ]);

    private static IReadOnlyList<Item> GetItems(CrushMap crush, CrushBucket bucket, ChooseArg arg) =>
        [
            .. bucket.Items.Select(
                (item, i) => new Item(crush.Tree.GetName(item.Id), item.Weight / One, [.. arg.WeightSet.Select(w => w[i] / One)])),
        ];

    private static string FormatWeight(double weight) => weight.ToString("0.00000", CultureInfo.InvariantCulture);

    internal sealed record Bucket(string Name, int BucketId, IReadOnlyList<Item> Items);

    internal sealed record Item(string Name, double Weight, ImmutableArray<double> WeightSet);
}
