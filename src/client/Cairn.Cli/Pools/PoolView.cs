using System.Globalization;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Cli.Pools;

internal sealed record PoolView(
    long Id, string Name, string Type, int Size, int MinSize, uint PgNum, uint PgpNum, string CrushRule, string Flags,
    ulong QuotaMaxBytes, ulong QuotaMaxObjects, uint CreatedIn, IReadOnlyDictionary<string, string> Options)
{
    public static PoolView From(Pool pool, OsdMap map) => new(
        pool.Id,
        pool.Name,
        pool.Type.ToString().ToLowerInvariant(),
        pool.Size,
        pool.MinSize,
        pool.PgNum,
        pool.PgpNum,
        map.Crush.Rules.TryGetValue(pool.CrushRule, out CrushRule? rule) ? rule.Name
            : pool.CrushRule.ToString(CultureInfo.InvariantCulture),
        string.Join(',', Enum.GetValues<PoolFlags>().Where(f => f != PoolFlags.None && pool.Flags.HasFlag(f)).Select(
            f => f.ToString().ToLowerInvariant())),
        pool.QuotaMaxBytes,
        pool.QuotaMaxObjects,
        pool.CreatedIn.Value,
        pool.Options);

    /// <summary>The pool's line in `cairn osd dump`.</summary>
    internal string Line => string.Create(
        CultureInfo.InvariantCulture,
        $"pool {Id} '{Name}' {Type} size {Size} min_size {MinSize} crush_rule {CrushRule} pg_num {PgNum} pgp_num {PgpNum} flags {Flags}");
}
