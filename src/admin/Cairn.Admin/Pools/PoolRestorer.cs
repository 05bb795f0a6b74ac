using System.Globalization;
using Cairn.Admin.Connection;
using Cairn.Backups.Records;
using Cairn.Maps;

namespace Cairn.Admin.Pools;

/// <summary>Creates a pool as a backup target describes it, as far as this cluster allows.</summary>
internal sealed class PoolRestorer(MonitorConnection monitors)
{
    private const string Size = "size";
    private const string MinSize = "min_size";
    private const string PgNum = "pg_num";
    private const string CrushRule = "crush_rule";

    /// <summary>The settings that the creation of a pool determines.</summary>
    private static readonly string[] LayoutSettings =
    [
        Size,
        MinSize,
        PgNum,
        "pgp_num",
        CrushRule,
        PoolOptions.AutoscaleMode.Name,
        PoolOptions.DesiredSize.Name,
    ];

    private readonly PoolAdmin _pools = new(monitors);

    /// <returns>How the pool differs from its description, or null.</returns>
    public async Task<string?> RestoreAsync(PoolDescription pool, CancellationToken token)
    {
        OsdMap map = await monitors.GetMapAsync(token);
        string? rule = pool.Settings.GetValueOrDefault(CrushRule);
        bool hasRule = map.Crush.Rules.Values.Any(existing => existing.Name == rule);

        PoolLayout layout = GetLayout(pool) with { CrushRule = hasRule ? rule : null };
        string? difference = await CreateAsync(pool.Name, layout, token);
        return difference ?? await CompareRuleAsync(pool.Name, rule, token);
    }

    private static PoolLayout GetLayout(PoolDescription pool)
    {
        int? size = GetNumber(pool, Size);
        bool isAutoscaled = pool.Settings.GetValueOrDefault(PoolOptions.AutoscaleMode.Name) != "off";
        uint? pgNum = isAutoscaled ? null : (uint?)GetNumber(pool, PgNum);

        PoolLayout layout = new(pgNum, size, GetNumber(pool, MinSize));
        if (pool.DataShards == 0)
        {
            return layout;
        }

        return layout with
        {
            Size = null,
            Erasure = new ErasureProfile(pool.DataShards, (size ?? 0) - pool.DataShards, pool.StripeUnitBytes),
        };
    }

    private static int? GetNumber(PoolDescription pool, string setting)
    {
        string? text = pool.Settings.GetValueOrDefault(setting);
        return int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out int number) ? number : null;
    }

    /// <returns>Why the pool has the cluster's default layout instead, or null.</returns>
    private async Task<string?> CreateAsync(string name, PoolLayout layout, CancellationToken token)
    {
        try
        {
            await _pools.CreateAsync(name, layout, force: false, token);
            return null;
        }
        catch (AdminException e) when (layout.Erasure is not null)
        {
            // Replicas would take far more space, so that choice is left to the administrator.
            string advice = "create this pool with a layout that fits, and repeat the command";
            throw new AdminException(e.Reason, $"{e.Message}; {advice}");
        }
        catch (AdminException e) when (e.Reason != ErrorCode.PoolExists)
        {
            await _pools.CreateAsync(name, layout: null, force: false, token);
            return $"it has this cluster's default layout, because its own was refused: {e.Message}";
        }
    }

    /// <summary>Restores the quotas, flags and intervals that the pool does not have set.</summary>
    public async Task ApplySettingsAsync(PoolDescription pool, CancellationToken token)
    {
        IReadOnlyDictionary<string, string> present = await _pools.GetSettingsAsync(pool.Name, setting: null, token);
        foreach (string setting in PoolAdmin.SettingNames.Except(LayoutSettings))
        {
            string? value = pool.Settings.GetValueOrDefault(setting);
            if (value is not null && value != present[setting] && present[setting] is ("0" or "false"))
            {
                await _pools.SetAsync(pool.Name, setting, value, force: false, token);
            }
        }
    }

    private async Task<string?> CompareRuleAsync(string name, string? rule, CancellationToken token)
    {
        IReadOnlyDictionary<string, string> present = await _pools.GetSettingsAsync(name, CrushRule, token);
        bool isSame = rule is null || present[CrushRule] == rule;
        return isSame ? null : $"it has the CRUSH rule {present[CrushRule]}, because this cluster has no rule {rule}";
    }
}
