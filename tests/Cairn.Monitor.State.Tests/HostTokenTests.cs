using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

public sealed class HostTokenTests
{
    private readonly World _world = World.WithOsds(3);

    [Fact]
    public void The_claims_for_the_daemons_of_a_host_end_with_its_token()
    {
        Create(1, "client.host");
        Create(2, "mon.host", parent: 1);
        Create(3, "osd.7", parent: 1);
        Assert.Null(Redeem(3, "osd.7").Code);

        _world.Command(new Command { AuthRevoke = new() { Entity = "client.host" } });
        Assert.Empty(_world.Map.Revocations.JoinTokens);
        ResultAssert.Is(ErrorCode.TokenInvalid, Redeem(2, "mon.host"));
    }

    [Fact]
    public void A_token_does_not_revoke_an_OSD_that_has_come_back()
    {
        _world.MarkDown(1);
        Create(1, "osd.1");
        _world.Apply(new Wire.Change { OsdBooted = World.CreateBoot(1, incarnation: 99) });
        ResultAssert.Is(ErrorCode.InUse, Redeem(1, "osd.1"));
        Assert.True(_world.Osd(1).Up);
    }

    private static ByteString Hash(byte number) =>
        ByteString.CopyFrom([.. Enumerable.Repeat(number, number == 0 ? 0 : 32)]);

    private void Create(byte number, string entity, byte parent = 0) =>
        Assert.Null(
            _world
                .Command(
                    new Command
                    {
                        AuthCreateToken = new()
                        {
                            Token = new()
                            {
                                TokenHash = Hash(number),
                                Entity = entity,
                                ParentHash = Hash(parent),
                            },
                            DurationMs = 60_000,
                        },
                    }
                )
                .Code
        );

    private ChangeResult Redeem(byte number, string entity) =>
        _world.Command(
            new Command
            {
                AuthRedeemToken = new() { TokenHash = Hash(number), Entity = entity },
            }
        );
}
