using System.Collections.Immutable;
using System.Globalization;

namespace Cairn.Maps;

/// <summary>
/// What can be set of a pool, a line each: monitors check values by it, and <c>cairn pool get</c> and <c>set</c> know them from here. A new
/// one needs no more than its line and whoever obeys it, since its value is kept as text in <see cref="Pool.Options"/>.
/// </summary>
public static class PoolOptions
{
    private const string AutoscaleName = "pg_autoscale_mode";

    /// <summary>How often a PG's copies compare their objects' metadata.</summary>
    public static readonly PoolOption ScrubInterval =
        new("scrub_min_interval", PoolUnit.Seconds, "Time between two scrubs of a PG; 0: osd_scrub_min_interval.")
        {
            Since = ProgramRules.ScrubIntervals,
        };

    /// <summary>How often a PG's copies compare all data.</summary>
    public static readonly PoolOption DeepScrubInterval =
        new("deep_scrub_interval", PoolUnit.Seconds, "Time between two deep scrubs of a PG; 0: osd_deep_scrub_interval.")
        {
            Since = ProgramRules.ScrubIntervals,
        };

    /// <summary>Whether the leading monitor gives the pool more PGs as it grows: "on" or "off".</summary>
    public static readonly PoolOption AutoscaleMode =
        new(AutoscaleName, PoolUnit.Name, "Whether the pool gets more PGs as it grows: on or off.")
        {
            Since = ProgramRules.Operations,
            Field = static (p, _) => IsAutoscaled(p) ? "on" : "off",
        };

    /// <summary>All options, in display order.</summary>
    public static readonly ImmutableArray<PoolOption> All =
    [
        new("size", PoolUnit.None, "Copies of each object.") { Field = static (p, _) => Text(p.Size) },
        new("min_size", PoolUnit.None, "Fewer copies than this, and a PG takes no I/O.") { Field = static (p, _) => Text(p.MinSize) },
        new("pg_num", PoolUnit.None, "Placement groups. It only grows.") { Field = static (p, _) => Text(p.PgNum) },
        new("pgp_num", PoolUnit.None, "Placement groups that are placed on their own: follows pg_num.")
        {
            Field = static (p, _) => Text(p.PgpNum),
        },
        AutoscaleMode,
        new("crush_rule", PoolUnit.Name, "The CRUSH rule that places its PGs.")
        {
            Field = static (p, map) => map.Crush.Rules.TryGetValue(p.CrushRule, out var rule) ? rule.Name : Text(p.CrushRule),
        },
        new("quota_max_bytes", PoolUnit.Bytes, "Most data, copies not counted; 0: no limit.")
        {
            Field = static (p, _) => Text(p.QuotaMaxBytes),
            With = static (p, value) => p with { QuotaMaxBytes = value },
        },
        new("quota_max_objects", PoolUnit.None, "Most objects; 0: no limit.")
        {
            Field = static (p, _) => Text(p.QuotaMaxObjects),
            With = static (p, value) => p with { QuotaMaxObjects = value },
        },
        Flag("nodelete", PoolFlags.NoDelete, "The pool can't be removed."),
        Flag("nopgchange", PoolFlags.NoPgChange, "pg_num and pgp_num can't be changed."),
        Flag("nosizechange", PoolFlags.NoSizeChange, "size can't be changed."),
        Flag("noscrub", PoolFlags.NoScrub, "No scrub begins by itself."),
        Flag("nodeep-scrub", PoolFlags.NoDeepScrub, "No deep scrub begins by itself."),
        ScrubInterval,
        DeepScrubInterval,
    ];

    /// <param name="rules">
    /// The rules of the log entry that names the option. An entry from before the option existed must keep its old meaning.
    /// </param>
    /// <returns>Null if there is no such option.</returns>
    public static PoolOption? Find(string name, uint rules = uint.MaxValue) => All.FirstOrDefault(o => o.Name == name && o.Since <= rules);

    /// <summary>All of a pool's settings by name, including unknown ones that are kept for other software.</summary>
    public static IEnumerable<KeyValuePair<string, string>> Of(Pool pool, OsdMap map) =>
        All.Select(o => KeyValuePair.Create(o.Name, o.ValueOf(pool, map))).Concat(pool.Options.Where(static o => Find(o.Key) is null));

    /// <summary>
    /// Whether the autoscaler may change the pool. It may not change pools that are older than it: a person may have chosen their number.
    /// </summary>
    public static bool IsAutoscaled(Pool pool) => pool.Options.GetValueOrDefault(AutoscaleName) == "on";

    /// <summary>The pool with the autoscaler switched on or off.</summary>
    public static Pool WithAutoscale(Pool pool, bool isOn) =>
        pool with { Options = isOn ? pool.Options.SetItem(AutoscaleName, "on") : pool.Options.Remove(AutoscaleName) };

    private static PoolOption Flag(string name, PoolFlags flag, string help) => new(name, PoolUnit.Flag, help)
    {
        Field = (p, _) => p.Flags.HasFlag(flag) ? "true" : "false",
        With = (p, value) => p with { Flags = value == 0 ? p.Flags & ~flag : p.Flags | flag },
    };

    private static string Text(IFormattable value) => value.ToString(null, CultureInfo.InvariantCulture);
}

/// <summary>The kind of value that a pool option has.</summary>
public enum PoolUnit
{
    /// <summary>A number.</summary>
    None,
    Bytes,
    Seconds,
    Flag,
    Name,
}

/// <summary>A setting of a pool.</summary>
/// <param name="Help">One sentence for people.</param>
public sealed record PoolOption(string Name, PoolUnit Unit, string Help)
{
    /// <summary>
    /// The first version of the monitors' rules (<see cref="ProgramRules"/>) by which the name means this. Required of all that are added.
    /// </summary>
    public uint Since { get; init; }

    /// <summary>Reads the value, if the pool has a field for it.</summary>
    public Func<Pool, OsdMap, string>? Field { get; init; }

    /// <summary>Sets that field. Only options that accept any number have this.</summary>
    public Func<Pool, ulong, Pool>? With { get; init; }

    /// <summary>The current value, or 0 if it is not set.</summary>
    public string ValueOf(Pool pool, OsdMap map) => Field?.Invoke(pool, map) ?? NumberOf(pool).ToString(CultureInfo.InvariantCulture);

    /// <summary>
    /// The value of one without a field. What was kept under its name before there was such an option may be no number: it
    /// counts as not set.
    /// </summary>
    public ulong NumberOf(Pool pool) =>
        pool.Options.TryGetValue(Name, out string? text)
            && ulong.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out ulong value)
            ? value
            : 0;

    /// <summary>Returns the pool with this option set to a new value.</summary>
    public Pool Set(Pool pool, ulong value) =>
        With?.Invoke(pool, value)
        ?? pool with
        {
            Options = value == 0 ? pool.Options.Remove(Name) : pool.Options.SetItem(Name, value.ToString(CultureInfo.InvariantCulture)),
        };
}
