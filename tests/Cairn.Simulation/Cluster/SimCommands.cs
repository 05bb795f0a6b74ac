using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State;
using Cairn.Simulation.Checkers;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Builds the administrative commands of a simulation. <see cref="SimMonitor.Submit"/> assigns their IDs.
/// </summary>
public static class SimCommands
{
    /// <summary>Returns the UUID of an OSD's n-th disk.</summary>
    public static Guid GetDiskUuid(int osd, int disk) => new(osd + 1, (short)disk, 0x4000, new byte[8]);

    public static Command CreateOsd(int osd, int disk)
    {
        Guid uuid = GetDiskUuid(osd, disk);
        var create = new OsdCreate { Id = osd, Uuid = WireGuid.Write(uuid) };
        return new Command { OsdCreate = create };
    }

    /// <summary>Destroys an OSD whose disk is permanently lost, so that it can be replaced.</summary>
    public static Command DestroyOsd(OsdId osd) =>
        new()
        {
            OsdDestroy = new OsdDestroy { Osd = osd.Value, Confirm = true },
        };

    public static Command MarkIn(params IEnumerable<OsdId> osds) =>
        new() { OsdIn = new OsdIn { Osds = { osds.Select(static o => o.Value) } } };

    public static Command MarkOut(OsdId osd) => new() { OsdOut = new OsdOut { Osds = { osd.Value } } };

    public static Command MarkDown(OsdId osd) => new() { OsdDown = new OsdDown { Osds = { osd.Value } } };

    public static Command Reweight(OsdId osd, double weight) =>
        new()
        {
            OsdReweight = new OsdReweight { Osd = osd.Value, Weight = weight },
        };

    public static Command SetPrimaryAffinity(OsdId osd, double affinity) =>
        new()
        {
            OsdPrimaryAffinity = new OsdPrimaryAffinity { Osd = osd.Value, Affinity = affinity },
        };

    public static Command SetFlag(string flag) => new() { ChangeFlags = new ChangeFlags { Set = { flag } } };

    public static Command UnsetFlags(params IEnumerable<string> flags) =>
        new() { ChangeFlags = new ChangeFlags { Unset = { flags } } };

    /// <summary>Blocklists a client for longer than a simulation lasts.</summary>
    public static Command Blocklist(string client) =>
        new()
        {
            BlocklistAdd = new BlocklistAdd
            {
                Entity = client,
                DurationMs = 1_000_000_000,
                Confirm = true,
            },
        };

    public static Command AddClient(string entity, string osd)
    {
        var caps = new Capabilities { Osd = osd };
        var add = new AuthAdd { Entity = entity, Caps = caps };
        return new Command { AuthAdd = add };
    }

    /// <summary>Adds a client that can use only the volumes that are published to it.</summary>
    public static Command AddVolumeHost(string entity)
    {
        var caps = new Capabilities { Mon = AuthorizationChecker.VolumeHost, Osd = AuthorizationChecker.VolumeHost };
        var add = new AuthAdd { Entity = entity, Caps = caps };
        return new Command { AuthAdd = add };
    }

    public static Command SetCapability(string entity, string osd)
    {
        var change = new AuthCaps
        {
            Entity = entity,
            Caps = new Capabilities { Osd = osd },
            Confirm = true,
        };
        return new Command { AuthCaps = change };
    }

    public static Command Revoke(string entity) => new() { AuthRevoke = new AuthRevoke { Entity = entity } };

    public static Command CreatePool(string name, uint pgNum, int size, int minSize)
    {
        var create = new PoolCreate
        {
            Name = name,
            PgNum = pgNum,
            Size = size,
            MinSize = minSize,
            Force = true, // The OSDs may not have booted yet.
        };
        return new Command { PoolCreate = create };
    }

    public static Command RemovePool(string name) =>
        new()
        {
            PoolRemove = new PoolRemove { Name = name, ConfirmName = name },
        };

    public static Command SetPool(string name, string variable, long value)
    {
        var set = new PoolSet
        {
            Pool = name,
            Variable = variable,
            Value = value.ToString(CultureInfo.InvariantCulture),
            Force = true,
        };
        return new Command { PoolSet = set };
    }
}
