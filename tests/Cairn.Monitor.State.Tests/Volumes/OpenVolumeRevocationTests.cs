using Cairn.Maps.Commands;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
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

    [Fact]
    public void A_writer_of_an_older_release_counts_although_it_has_no_handle()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Acquire(world["db"].Key, host, openedVersion: null));

        ChangeResult refusal = world.World.Command(new Command { AuthRevoke = new() { Entity = host.Entity } });

        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "vms/db on host1");
    }
}
