using System.Collections.Immutable;
using System.Globalization;

namespace Cairn.Maps;

/// <summary>
/// The table of pool options. The monitors validate values against it, and <c>cairn pool get</c> and <c>set</c> are
/// driven by it. A new option needs only an entry here and the code that uses it, because its value is stored as text
/// in <see cref="Pool.Options"/>.
/// </summary>
public static class PoolOptions
{
    private const string AutoscaleName = "pg_autoscale_mode";

    /// <summary>How often the replicas of a PG compare their object metadata.</summary>
    public static readonly PoolOption ScrubInterval = new(
        "scrub_min_interval",
        PoolOptionUnit.Seconds,
        "Interval between scrubs of a PG (0 uses osd_scrub_min_interval)."
    );

    /// <summary>How often the replicas of a PG compare all data.</summary>
    public static readonly PoolOption DeepScrubInterval = new(
        "deep_scrub_interval",
        PoolOptionUnit.Seconds,
        "Interval between deep scrubs of a PG (0 uses osd_deep_scrub_interval)."
    );

    /// <summary>Whether the leader increases the pool's PG count as the pool grows: "on" or "off".</summary>
    public static readonly PoolOption AutoscaleMode = new(
        AutoscaleName,
        PoolOptionUnit.Name,
        "Increase pg_num automatically as the pool grows: on or off."
    )
    {
        Getter = static (p, _) => IsAutoscaled(p) ? "on" : "off",
    };

    /// <summary>The size of a pool that was created in a small cluster, once it has been widened completely.</summary>
    public static readonly PoolOption DesiredSize = new(
        "desired_size",
        PoolOptionUnit.None,
        "Number of replicas up to which 'cairn pool widen' raises the size (0 keeps the size)."
    );

    /// <summary>All options, in display order.</summary>
    public static readonly ImmutableArray<PoolOption> All =
    [
        new("size", PoolOptionUnit.None, "Number of replicas of each object.")
        {
            Getter = static (p, _) => Format(p.Size),
        },
        new("min_size", PoolOptionUnit.None, "Minimum number of replicas that a PG needs to serve I/O.")
        {
            Getter = static (p, _) => Format(p.MinSize),
        },
        DesiredSize,
        new("pg_num", PoolOptionUnit.None, "Number of placement groups. Cannot be decreased.")
        {
            Getter = static (p, _) => Format(p.PgNum),
        },
        new(
            "pgp_num",
            PoolOptionUnit.None,
            "Effective number of placement groups used to calculate data placement. "
                + "Raised automatically to match pg_num."
        )
        {
            Getter = static (p, _) => Format(p.PgpNum),
        },
        AutoscaleMode,
        new("crush_rule", PoolOptionUnit.Name, "CRUSH rule that places the pool's PGs.")
        {
            Getter = static (p, map) =>
                map.Crush.Rules.TryGetValue(p.CrushRule, out var rule) ? rule.Name : Format(p.CrushRule),
        },
        new(
            "quota_max_bytes",
            PoolOptionUnit.Bytes,
            "Maximum number of bytes stored in the pool, before replication (0 means no limit)."
        )
        {
            Getter = static (p, _) => Format(p.QuotaMaxBytes),
            Setter = static (p, value) => p with { QuotaMaxBytes = value },
        },
        new("quota_max_objects", PoolOptionUnit.None, "Maximum number of objects in the pool (0 means no limit).")
        {
            Getter = static (p, _) => Format(p.QuotaMaxObjects),
            Setter = static (p, value) => p with { QuotaMaxObjects = value },
        },
        CreateFlagOption("nodelete", PoolFlags.NoDelete, "Prevent removal of the pool."),
        CreateFlagOption("nopgchange", PoolFlags.NoPgChange, "Prevent changes to pg_num and pgp_num."),
        CreateFlagOption("nosizechange", PoolFlags.NoSizeChange, "Prevent changes to the pool's size (replica count)."),
        CreateFlagOption("noscrub", PoolFlags.NoScrub, "Disable scheduled scrubs."),
        CreateFlagOption("nodeep-scrub", PoolFlags.NoDeepScrub, "Disable scheduled deep scrubs."),
        ScrubInterval,
        DeepScrubInterval,
    ];

    /// <returns>The option, or null if it does not exist.</returns>
    public static PoolOption? Find(string name) => All.FirstOrDefault(o => o.Name == name);

    /// <summary>
    /// Returns all settings of a pool by name, including unknown ones that are stored for other software.
    /// </summary>
    public static IEnumerable<KeyValuePair<string, string>> GetAll(Pool pool, OsdMap map)
    {
        var known = All.Select(option => KeyValuePair.Create(option.Name, option.GetValue(pool, map)));
        var unknown = pool.Options.Where(static stored => Find(stored.Key) is null);
        return known.Concat(unknown);
    }

    /// <summary>Whether the autoscaler is allowed to change the pool.</summary>
    public static bool IsAutoscaled(Pool pool) => pool.Options.GetValueOrDefault(AutoscaleName) == "on";

    /// <summary>Returns the pool with the autoscaler enabled or disabled.</summary>
    public static Pool WithAutoscale(Pool pool, bool isOn) =>
        pool with
        {
            Options = isOn ? pool.Options.SetItem(AutoscaleName, "on") : pool.Options.Remove(AutoscaleName),
        };

    private static PoolOption CreateFlagOption(string name, PoolFlags flag, string help) =>
        new(name, PoolOptionUnit.Flag, help)
        {
            Getter = (p, _) => p.Flags.HasFlag(flag) ? "true" : "false",
            Setter = (p, value) => p with { Flags = value == 0 ? p.Flags & ~flag : p.Flags | flag },
        };

    private static string Format(IFormattable value) => value.ToString(null, CultureInfo.InvariantCulture);
}

/// <summary>The kind of value that a pool option has.</summary>
public enum PoolOptionUnit
{
    /// <summary>A number.</summary>
    None,
    Bytes,
    Seconds,
    Flag,
    Name,
}

/// <summary>A setting of a pool.</summary>
/// <param name="Help">A one-sentence description for help output.</param>
public sealed record PoolOption(string Name, PoolOptionUnit Unit, string Help)
{
    /// <summary>Reads the value, if the pool has a field for it.</summary>
    public Func<Pool, OsdMap, string>? Getter { get; init; }

    /// <summary>Sets the pool's field for this option. Only options that accept any number have a setter.</summary>
    public Func<Pool, ulong, Pool>? Setter { get; init; }

    /// <summary>Returns the current value, or 0 if it is not set.</summary>
    public string GetValue(Pool pool, OsdMap map) =>
        Getter?.Invoke(pool, map) ?? GetNumericValue(pool).ToString(CultureInfo.InvariantCulture);

    /// <summary>
    /// Returns the value of an option that has no field. A value stored under its name before the option existed may
    /// not be numeric, and is then treated as unset.
    /// </summary>
    public ulong GetNumericValue(Pool pool)
    {
        if (!pool.Options.TryGetValue(Name, out string? text))
        {
            return 0;
        }

        return ulong.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out ulong value) ? value : 0;
    }

    /// <summary>Returns the pool with this option set to a new value. Without a setter, 0 unsets the option.</summary>
    public Pool SetValue(Pool pool, ulong value)
    {
        if (Setter is not null)
        {
            return Setter(pool, value);
        }

        if (value == 0)
        {
            return pool with { Options = pool.Options.Remove(Name) };
        }

        string text = value.ToString(CultureInfo.InvariantCulture);
        return pool with { Options = pool.Options.SetItem(Name, text) };
    }
}
