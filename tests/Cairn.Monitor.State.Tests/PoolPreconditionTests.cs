using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// A command of release 0.1 that was decided for one pool does not reach another that has taken its name since.
/// </summary>
public sealed class PoolPreconditionTests
{
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_command_spares_a_pool_with_another_ID(bool isRemoval)
    {
        World world = World.WithOsds(4);
        long confirmed = world.CreatePool("a").Pool;
        long other = world.CreatePool("b").Pool;
        Command CreateCommand(long id) =>
            isRemoval
                ? new()
                {
                    PoolRemove = new()
                    {
                        Name = "b",
                        ConfirmName = "b",
                        Confirm = true,
                        ExpectedId = id,
                    },
                }
                : new()
                {
                    PoolSet = new()
                    {
                        Pool = "b",
                        Variable = "size",
                        Value = "2",
                        ExpectedId = id,
                    },
                };
        Pool before = world.Map.Pools[other];

        ResultAssert.Is(ErrorCode.ConcurrentChange, world.Command(CreateCommand(confirmed)));
        Assert.Equal(before, world.Map.FindPool("b"));

        Assert.Equal(CommandStatus.Ok, world.Command(CreateCommand(other)).Status);
        Assert.NotEqual(before, world.Map.FindPool("b"));
    }
}
