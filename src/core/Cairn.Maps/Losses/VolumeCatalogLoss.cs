using Cairn.Maps.Volumes;

namespace Cairn.Maps.Losses;

/// <summary>Finds and describes the losses that <see cref="LossRecord.AffectsVolumeCatalog"/> marks.</summary>
public static class VolumeCatalogLoss
{
    /// <summary>Whether a loss includes the object in which its pool keeps the backup of its volume catalog.</summary>
    public static bool IncludesDirectory(LossRecord loss) =>
        new LossScope([loss]).Includes(loss.Pg.Pool, nspace: "", VolumeDirectory.ObjectName);

    /// <summary>Lists the unacknowledged losses of catalogs.</summary>
    public static IEnumerable<LossRecord> List(OsdMap map) =>
        map.Losses.Unacknowledged.Where(loss => loss.AffectsVolumeCatalog && map.Pools.ContainsKey(loss.Pg.Pool));

    /// <summary>Says what it means to give up a catalog that the monitors are waiting for, and how to avoid that.</summary>
    public static string DescribeRisk(string pool) =>
        $"the monitors need the unavailable data to load the volume catalog of pool '{pool}'. Giving it up can lose "
        + "all volumes of the pool, or their recent changes; if you have a backup of a monitor, first restore that "
        + "with 'cairn-mon restore'";

    /// <summary>Says what has happened to a catalog, and what an administrator must do.</summary>
    public static string Describe(OsdMap map, LossRecord loss)
    {
        string catalog = $"the volume catalog of pool '{map.Pools[loss.Pg.Pool].Name}'";
        if (!loss.IsRollback)
        {
            return $"{catalog} was lost, unless the monitors were restored from a backup; check 'cairn volume ls', "
                + "and restore the missing volumes from their backups";
        }

        return $"{catalog} may lack its latest changes; check 'cairn volume ls' and the trash, and repeat the recent "
            + "resizes, flattens, promotions and other changes before you use a volume. New volumes can be missing";
    }
}
