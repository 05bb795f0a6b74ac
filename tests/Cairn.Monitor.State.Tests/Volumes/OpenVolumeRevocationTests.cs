using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class OpenVolumeRevocationTests
{
    [Fact]
    public void Revoking_a_client_that_has_volumes_open_requires_confirmation()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        ChangeResult Revoke(bool confirm) =>
            world.World.Command(new Command { AuthRevoke = new() { Entity = host.Entity, Confirm = confirm } });
        ChangeResult CreateToken(bool keepsOld)
        {
            JoinTokenEntry token = new() { TokenHash = ByteString.CopyFrom(new byte[32]), Entity = host.Entity, KeepExisting = keepsOld };
            return world.World.Command(new Command { AuthCreateToken = new() { Token = token, DurationMs = 1000 } });
        }

        Command remove = new() { AuthRemove = new() { Entity = host.Entity } };
        CatalogWorld.Ok(Revoke(confirm: false));
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Open("db", host, writable: false));
        Assert.All(
            [Revoke(confirm: false), CreateToken(keepsOld: false), world.World.Command(remove)],
            static refusal => ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "vms/db on host1"));
        CatalogWorld.Ok(CreateToken(keepsOld: true));
        CatalogWorld.Ok(Revoke(confirm: true));
    }

    [Theory]
    [InlineData("profile volumes pool=gold", "profile volumes pool=gold", true)]
    [InlineData("profile volumes pool=vms", "profile volumes pool=gold", true)]
    [InlineData("profile volumes-read-only pool=vms", "profile volumes pool=vms", true)]
    [InlineData("profile volumes pool=vms", "profile volumes-read-only pool=vms", true)]
    [InlineData("profile volumes pool=vms, profile volumes pool=gold", "allow rw", false)]
    public void New_capabilities_that_take_an_open_volume_from_a_client_require_confirmation(string mon, string osd, bool losesAccess)
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        ChangeResult SetCaps(bool confirm) => world.World.Command(
            new Command { AuthCaps = new() { Entity = host.Entity, Caps = new() { Mon = mon, Osd = osd }, Confirm = confirm } });
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Open("db", host));

        ChangeResult result = SetCaps(confirm: false);

        Assert.Equal(losesAccess, result.Code == ErrorCode.ConfirmationRequired && result.Message.Contains("vms/db on host1"));
        CatalogWorld.Ok(SetCaps(confirm: losesAccess));
    }

    [Fact]
    public void A_writer_of_an_older_release_counts_although_it_has_no_handle()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Acquire(world["db"].Key, host, openedVersion: null));

        ChangeResult refusal = world.World.Command(new Command { AuthRevoke = new() { Entity = host.Entity } });

        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "vms/db on host1");

        // Right after an upgrade, the monitors know the lock but not yet the volume's name.
        world.World.State = world.World.State with { Volumes = VolumeCatalog.Empty };
        refusal = world.World.Command(new Command { AuthRevoke = new() { Entity = host.Entity } });
        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "a volume of vms on host1");
    }

    [Fact]
    public void Revoking_the_administrator_requires_confirmation_although_no_volume_is_known_to_be_open()
    {
        World world = new CatalogWorld().World;
        CertificateRecord certificate = new() { Entity = Caller.Admin.Entity, KeyId = 1 };
        ChangeResult Issue(bool keepsOld = false, bool confirm = false) =>
            world.Command(new Command { AuthIssue = new() { Certificate = certificate, KeepExisting = keepsOld, Confirm = confirm } });

        ChangeResult refusal = Issue();

        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "--keep-old");
        CatalogWorld.Ok(Issue(keepsOld: true));
        CatalogWorld.Ok(Issue(confirm: true));
    }
}
