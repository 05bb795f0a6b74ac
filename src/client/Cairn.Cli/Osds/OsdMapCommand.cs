using System.CommandLine;
using Cairn.Cli.Cluster;
using Cairn.Cli.Shell;
using Cairn.Maps;

namespace Cairn.Cli.Osds;

/// <summary>`cairn osd map POOL OBJECT`: computes an object's placement the way clients do. The object does not have to exist.</summary>
internal static class OsdMapCommand
{
    public static Command Create()
    {
        Argument<string> pool = new("pool") { Description = "Pool name." };
        Argument<string> name = new("object") { Description = "Object name." };
        Option<string> nspace = new("--namespace", "-N") { Description = "Namespace of the object.", DefaultValueFactory = _ => "" };
        return new Command("map", "Show the PG and OSDs that an object maps to.")
        {
            pool, name, nspace,
        }.WithAction(async (cli, cancellationToken) =>
        {
            OsdMap map = await cli.Monitors.GetMapAsync(cancellationToken);
            Pool targetPool = map.RequirePool(cli.Get(pool));
            PgId pg = map.ObjectToPg(targetPool.Id, cli.Get(nspace)!, cli.Get(name));
            ObjectMapView view = ObjectMapView.From(map, targetPool, cli.Get(name), pg);
            cli.Show(view, output => output.WriteLine(
                $"e{view.Epoch} pool '{view.Pool}' ({view.PoolId}) object '{view.ObjName}' -> pg {view.Pgid} -> up {view.UpText} acting "
                + $"{view.ActingText}"));
        });
    }
}

internal sealed record ObjectMapView(
    uint Epoch, string Pool, long PoolId, string ObjName, string Pgid, int[] Up, int UpPrimary, int[] Acting, int ActingPrimary)
{
    public static ObjectMapView From(OsdMap map, Pool pool, string name, PgId pg)
    {
        PgMapping mapping = map.MapPg(pg);
        return new ObjectMapView(
            map.Epoch.Value,
            pool.Name,
            pool.Id,
            name,
            pg.ToString(),
            [.. mapping.Up.Select(o => o.Value)],
            mapping.UpPrimary.Value,
            [.. mapping.Acting.Select(o => o.Value)],
            mapping.ActingPrimary.Value);
    }

    internal string UpText => Pgs.OsdSetFormatter.Format(Up, UpPrimary);

    internal string ActingText => Pgs.OsdSetFormatter.Format(Acting, ActingPrimary);
}
