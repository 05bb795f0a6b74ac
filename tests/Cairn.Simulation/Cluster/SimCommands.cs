using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Builds the administrative commands of a simulation. <see cref="SimMonitor.Submit"/> assigns their IDs.
/// </summary>
public static class SimCommands
{
    /// <summary>Returns the UUID of an OSD's n-th disk.</summary>
    public static Guid GetDiskUuid(int osd, int disk) => new(osd + 1, (short)disk, 0x4000, new byte[8]);

    public static Command CreateOsd(int osd, int disk) =>
        Build(c => c.OsdCreate = new OsdCreate { Id = osd, Uuid = WireGuid.Write(GetDiskUuid(osd, disk)) });

    /// <summary>Destroys an OSD whose disk is permanently lost, so that it can be replaced.</summary>
    public static Command DestroyOsd(OsdId osd) =>
        Build(c => c.OsdDestroy = new OsdDestroy { Osd = osd.Value, Confirm = true });

    public static Command MarkIn(params IEnumerable<OsdId> osds) =>
        Build(c => c.OsdIn = new OsdIn { Osds = { osds.Select(static o => o.Value) } });

    public static Command MarkOut(OsdId osd) => Build(c => c.OsdOut = new OsdOut { Osds = { osd.Value } });

    public static Command MarkDown(OsdId osd) => Build(c => c.OsdDown = new OsdDown { Osds = { osd.Value } });

    public static Command Reweight(OsdId osd, double weight) =>
        Build(c => c.OsdReweight = new OsdReweight { Osd = osd.Value, Weight = weight });

    public static Command SetPrimaryAffinity(OsdId osd, double affinity) =>
        Build(c => c.OsdPrimaryAffinity = new OsdPrimaryAffinity { Osd = osd.Value, Affinity = affinity });

    public static Command SetFlag(string flag) => Build(c => c.ChangeFlags = new ChangeFlags { Set = { flag } });

    public static Command UnsetFlags(params IEnumerable<string> flags) =>
        Build(c => c.ChangeFlags = new ChangeFlags { Unset = { flags } });

    /// <summary>Blocklists a client for longer than a simulation lasts.</summary>
    public static Command Blocklist(string client) =>
        Build(c => c.BlocklistAdd = new BlocklistAdd { Entity = client, DurationMs = 1_000_000_000 });

    public static Command AddClient(string entity, string osd) =>
        Build(c =>
            c.AuthAdd = new AuthAdd
            {
                Entity = entity,
                Caps = new Capabilities { Osd = osd },
            }
        );

    public static Command SetCapability(string entity, string osd) =>
        Build(c =>
            c.AuthCaps = new AuthCaps
            {
                Entity = entity,
                Caps = new Capabilities { Osd = osd },
                Confirm = true,
            }
        );

    public static Command Revoke(string entity) => Build(c => c.AuthRevoke = new AuthRevoke { Entity = entity });

    public static Command CreatePool(string name, uint pgNum, int size, int minSize) =>
        Build(c =>
            c.PoolCreate = new PoolCreate
            {
                Name = name,
                PgNum = pgNum,
                Size = size,
                MinSize = minSize,
                Force = true, // The OSDs may not have booted yet.
            }
        );

    public static Command RemovePool(string name) =>
        Build(c => c.PoolRemove = new PoolRemove { Name = name, ConfirmName = name });

    public static Command SetPool(string name, string variable, long value) =>
        Build(c =>
            c.PoolSet = new PoolSet
            {
                Pool = name,
                Variable = variable,
                Value = value.ToString(CultureInfo.InvariantCulture),
                Force = true,
            }
        );

    private static Command Build(Action<Command> fill)
    {
        var command = new Command();
        fill(command);
        return command;
    }
}
