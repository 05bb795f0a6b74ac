using Cairn.Maps.Auth;

namespace Cairn.Maps.Tests.Auth;

public sealed class CapsTests
{
    [Theory]
    [InlineData("", Access.None)]
    [InlineData("allow r", Access.Read)]
    [InlineData("allow rw", Access.Read | Access.Write)]
    [InlineData("allow r, allow w", Access.Read | Access.Write)]
    [InlineData("allow r; allow x", Access.Read | Access.Execute)]
    [InlineData("allow *", Access.All)]
    [InlineData("  allow   all ", Access.All)]
    public void Monitor_capabilities_are_the_union_of_their_grants(string text, Access expected)
    {
        Assert.True(MonCaps.TryParse(text, out MonCaps caps, out string error), error);
        Assert.Equal(expected, caps.Access);
    }

    [Theory]
    [InlineData("r")]
    [InlineData("allow")]
    [InlineData("allow q")]
    [InlineData("allow rr")]
    [InlineData("allow r,")]
    [InlineData("deny *")]
    [InlineData("allow r pool=")]
    [InlineData("allow r pool")]
    [InlineData("allow r colour=red")]
    [InlineData("allow *, nonsense")]
    [InlineData("profile volumes")]
    [InlineData("profile rbd pool=a")]
    [InlineData("profile volumes pool=a namespace=b")]
    public void An_invalid_capability_string_is_rejected_with_a_reason_and_grants_nothing(string text)
    {
        Assert.False(OsdCaps.TryParse(text, out OsdCaps caps, out string error));
        Assert.StartsWith("expected ", error, StringComparison.Ordinal);
        Assert.False(caps.Allows(Access.Read, "any", "", "o"));
        Assert.False(OsdCaps.Parse(text).AllowsAllObjects(Access.Read));
    }

    [Fact]
    public void Monitor_capabilities_cannot_be_restricted_to_a_pool()
    {
        Assert.False(MonCaps.TryParse("allow r pool=a", out MonCaps caps, out string error));
        Assert.Contains("unexpected 'pool=a'", error, StringComparison.Ordinal);
        Assert.False(caps.Allows(Access.Read));
    }

    [Theory]
    [InlineData("allow rw pool=a", "a", "", "o", true)]
    [InlineData("allow rw pool a", "a", "n", "o", true)]
    [InlineData("allow rw pool='a'", "a", "", "o", true)]
    [InlineData("allow rw pool=a", "ab", "", "o", false)]
    [InlineData("allow r pool=a, allow w", "a", "", "o", true)]
    [InlineData("allow r pool=a, allow w", "b", "", "o", false)]
    [InlineData("allow rw pool=a, allow rw pool=b", "b", "", "o", true)]
    [InlineData("allow rw namespace=n", "a", "n", "o", true)]
    [InlineData("allow rw namespace=n", "a", "", "o", false)]
    [InlineData("allow rw namespace=n", "a", "n2", "o", false)]
    [InlineData("allow rw namespace=n*", "a", "n2", "o", true)]
    [InlineData("allow rw namespace=n", "a", "n.stripes", "o", true)]
    [InlineData("allow rw namespace=n", "a", "m.stripes", "o", false)]
    [InlineData("allow rw namespace=n", "a", null, null, false)]
    [InlineData("allow rw pool=a namespace=n", "b", "n", "o", false)]
    [InlineData("allow rw object_prefix log.", "a", "", "log.1", true)]
    [InlineData("allow rw object_prefix log.", "a", "", "lo", false)]
    [InlineData("allow rw object_prefix log.", "a", "", null, false)]
    [InlineData("allow r", "a", "", "o", false)]
    public void OSD_capabilities_allow_reads_and_writes_only_where_the_grants_apply(
        string text,
        string pool,
        string? ns,
        string? name,
        bool allowed
    )
    {
        Assert.True(OsdCaps.TryParse(text, out OsdCaps caps, out string error), error);
        Assert.Equal(allowed, caps.Allows(Access.Read | Access.Write, pool, ns, name));
        Assert.False(caps.AllowsAllObjects(Access.Read | Access.Write));
    }

    [Theory]
    [InlineData("vms", "volume:db", "0000000000000001", true)]
    [InlineData("vms", "volume:db", null, true)]
    [InlineData("vms", "", "volumes", true)]
    [InlineData("vms", "", "volumes.trash", false)]
    [InlineData("vms", "", "volumes2", false)]
    [InlineData("vms", "", null, false)]
    [InlineData("vms", "other", "volumes", false)]
    [InlineData("vms", null, null, false)]
    [InlineData("others", "volume:db", "0000000000000001", false)]
    public void The_volumes_profile_grants_access_only_to_the_volumes_of_its_pool(
        string pool,
        string? ns,
        string? name,
        bool allowed
    )
    {
        const string Profile = "profile volumes pool=vms";
        Assert.Equal(allowed, OsdCaps.Parse(Profile).Allows(Access.Read | Access.Write, pool, ns, name));
        Assert.False(OsdCaps.Parse(Profile).Allows(Access.Execute, pool, ns, name));
        MonCaps mon = MonCaps.Parse(Profile);
        Assert.True(mon.CanReadMaps);
        Assert.False(mon.Allows(Access.Read));
        Assert.Equal(
            (VolumeAccess.Use, VolumeAccess.None),
            (mon.GetVolumeAccess("vms", null), mon.GetVolumeAccess("other", null))
        );
    }

    [Fact]
    public void Unlisted_clients_have_no_capabilities_and_the_administrator_has_all_by_default()
    {
        OsdMap map = TestMapBuilder.Build(1, 1, 1);
        Assert.Equal(new ClientCaps("", ""), ClientCaps.Get(map, "client.backup"));
        Assert.Equal(new ClientCaps("allow *", "allow *"), ClientCaps.Get(map, "client.admin"));
        map = map with
        {
            Auth = map
                .Auth.Add("client.admin", new ClientCaps("allow *", ""))
                .Add("client.backup", new ClientCaps("allow r", "")),
        };
        Assert.Equal("", ClientCaps.Get(map, "client.admin").Osd);
        Assert.Equal("allow r", ClientCaps.Get(map, "client.backup").Mon);
    }
}
