using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using static Cairn.Monitor.State.Tests.Volumes.CatalogWorld;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class VolumeAccessTests
{
    private const string Read = "list, describe, read, export";
    private const string Use = Read + ", write, snapshot, grow, restore, break lock, readmit";
    private const string UsePool = ", create, clone, rename, remove, undelete";
    private const string Manage = ", remove snapshot, schedule, limit, lock mode, fence, evict";

    private static readonly Dictionary<string, Func<CatalogWorld, Caller, ChangeResult>> Actions = new()
    {
        ["list"] = static (w, by) => w.Run("", new() { List = new VolumeList() }, by),
        ["describe"] = static (w, by) => w.Run("v", new() { Describe = new VolumeDescribe() }, by),
        ["read"] = static (w, by) => w.Open("v", by, writable: false),
        ["export"] = static (w, by) =>
            w.Run("v", new() { SnapshotCreate = new VolumeSnapshotCreate { ReadOnly = true } }, by),
        ["write"] = static (w, by) => w.Open("v", by),
        ["snapshot"] = static (w, by) => w.Snapshot("v", "t", by),
        ["grow"] = static (w, by) => w.Update("v", new VolumeUpdate { Size = 2 * Size }, by),
        ["restore"] = static (w, by) => w.Begin("v", VolumeJobKind.Restore, "s", by),
        ["break lock"] = static (w, by) => w.Run("v", new() { BreakLock = new VolumeBreakLock() }, by),
        ["readmit"] = static (w, by) => w.Run("v", new() { Readmit = new VolumeReadmit() }, by),
        ["create"] = static (w, by) => w.Create("new", by),
        ["clone"] = static (w, by) => w.Clone("v", "s", "new", by),
        ["rename"] = static (w, by) => w.Update("v", new VolumeUpdate { Name = "new" }, by),
        ["remove"] = static (w, by) => w.Remove("v", by),
        ["undelete"] = static (w, by) => w.Run("old", new() { Undelete = new VolumeUndelete() }, by),
        ["remove snapshot"] = static (w, by) => w.RemoveSnapshot("v", "s", by),
        ["schedule"] = static (w, by) => w.Schedule("v", "hourly=1", by),
        ["limit"] = static (w, by) => w.Update("v", new VolumeUpdate { OperationsPerSecond = 0 }, by),
        ["lock mode"] = static (w, by) => w.Update("v", new VolumeUpdate { StrictLock = false }, by),
        ["fence"] = static (w, by) => w.Run("v", new() { BreakLock = new VolumeBreakLock { Host = "other" } }, by),
        ["evict"] = static (w, by) =>
        {
            Ok(w.Open("v"));
            return w.Begin("v", VolumeJobKind.Restore, "s", by, force: true);
        },
        ["skip trash"] = static (w, by) => w.Remove("v", by, retentionMs: 0),
        ["purge"] = static (w, by) => w.Run("old", new() { Purge = new VolumePurge() }, by),
    };

    [Theory]
    [InlineData("profile volumes-admin pool=gold", "")]
    [InlineData("profile volumes-read-only pool=vms", Read)]
    [InlineData("profile volumes pool=vms", Use + UsePool)]
    [InlineData("profile volumes-admin pool=vms", Use + UsePool + Manage + ", skip trash, purge")]
    [InlineData("profile volumes-read-only pool=vms volume=v", Read)]
    [InlineData("profile volumes pool=vms volume=v", Use)]
    [InlineData("profile volumes-admin pool=vms volume=v", Use + Manage)]
    [InlineData("profile volumes-admin pool=vms volume=other", "list")]
    public void A_profile_allows_exactly_its_commands(string profile, string allowed)
    {
        CatalogWorld world = new();
        Assert.All(["v", "old", "other"], name => Ok(world.Create(name)));
        Ok(world.Snapshot("v", "s"));
        Ok(world.Remove("old"));
        Caller host = world.AddClient("host", profile);
        MonitorState start = world.World.State;

        Assert.Equal(
            allowed,
            string.Join(
                ", ",
                Actions.Keys.Where(action =>
                {
                    world.World.State = start;
                    ChangeResult result = Actions[action](world, host);
                    Assert.True(result.Code is null or ErrorCode.PermissionDenied, $"{action}: {result.Message}");
                    return result.Status == CommandStatus.Ok;
                })
            )
        );
    }

    [Fact]
    public void A_grant_for_one_volume_follows_a_rename_and_never_passes_to_the_next_volume_of_that_name()
    {
        CatalogWorld world = new();
        Ok(world.Create("db"));
        Caller host = world.AddClient("host", "profile volumes pool=vms volume=db");
        Ok(world.Update("db", new VolumeUpdate { Name = "db.old" }));
        Ok(world.Create("db"));

        Ok(world.Open("db.old", host));
        ResultAssert.Is(ErrorCode.PermissionDenied, world.Open("db", host));
        ResultAssert.Is(ErrorCode.PermissionDenied, world.Open("absent", host));
        Assert.Equal(
            "db.old",
            Assert.Single(Ok(world.Run("", new() { List = new VolumeList() }, host)).Volumes).Record.Name
        );
        OsdCaps caps = OsdCaps.Parse(ClientCaps.Get(world.World.Map, host.Entity).Osd);
        Assert.True(caps.Allows(Access.Write, "vms", world["db.old"].Key.Namespace.Name, "0"));
        Assert.False(caps.Allows(Access.Read, "vms", world["db"].Key.Namespace.Name, "0"));
        Assert.False(caps.Allows(Access.Read, "vms", "", VolumeDirectory.ObjectName));
    }

    [Fact]
    public void A_clone_can_be_created_or_read_only_with_access_to_every_ancestor_that_it_needs()
    {
        CatalogWorld world = new();
        Ok(world.Create("gold/secret"));
        Ok(world.Snapshot("gold/secret", "s"));
        Ok(world.Clone("gold/secret", "s", "child"));
        Ok(world.Snapshot("child", "s"));
        Caller host = world.AddClient("host", "profile volumes-admin pool=vms");

        ChangeResult[] refused =
        [
            world.Clone("gold/secret", "s", "loot", host),
            world.Clone("child", "s", "loot", host),
            world.Open("child", host),
            world.Begin("child", VolumeJobKind.Flatten, by: host),
        ];
        Assert.All(refused, static result => ResultAssert.Is(ErrorCode.PermissionDenied, result, "pool=gold"));

        Ok(world.Begin("child", VolumeJobKind.Flatten));
        Ok(world.Finish(world["child"]));
        Ok(world.Open("child", host));
        ResultAssert.Is(ErrorCode.PermissionDenied, world.Open("child", host, snapshot: "s"));
    }
}
