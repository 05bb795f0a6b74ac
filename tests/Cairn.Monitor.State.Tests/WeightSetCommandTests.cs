using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Tests;

public sealed class WeightSetCommandTests
{
    private readonly World _world = World.WithOsds(4);

    [Fact]
    public void A_pool_can_have_a_positional_weight_set_that_is_removed_with_the_pool()
    {
        _world.CreatePool("data");
        AssertOk(
            new Command
            {
                CrushWeightSetCreate = new CrushWeightSetCreate { Pool = "data", Positional = true },
            }
        );
        AssertOk(
            new Command
            {
                CrushWeightSetReweight = new CrushWeightSetReweight
                {
                    Pool = "data",
                    Item = "osd.1",
                    Weights = { 0.5, 0.25, 1 },
                },
            }
        );

        long pool = _world.Map.FindPool("data")!.Id;
        int host = _world.Map.Crush.Tree.FindItem("host1")!.Value;
        Assert.Equal(
            [0x8000u, 0x4000u, 0x10000u],
            _world.Map.Crush.ChooseArgs[pool].Buckets[host].WeightSet.Select(w => w[0])
        );

        AssertOk(
            new Command
            {
                PoolRemove = new PoolRemove { Name = "data", ConfirmName = "data" },
            }
        );
        Assert.Empty(_world.Map.Crush.ChooseArgs);
    }

    [Fact]
    public void Creating_and_removing_the_compat_weight_set_is_idempotent()
    {
        AssertOk(new Command { CrushWeightSetCreate = new CrushWeightSetCreate() });
        Epoch created = _world.Map.Epoch;
        AssertOk(new Command { CrushWeightSetCreate = new CrushWeightSetCreate() });
        Assert.Equal(created, _world.Map.Epoch);
        Assert.Contains(ChooseArgs.DefaultSet, _world.Map.Crush.ChooseArgs.Keys);

        AssertOk(new Command { CrushWeightSetRemove = new CrushWeightSetRemove() });
        Assert.Empty(_world.Map.Crush.ChooseArgs);
        AssertOk(new Command { CrushWeightSetRemove = new CrushWeightSetRemove() });
    }

    [Fact]
    public void Weights_that_leave_a_pool_with_too_few_replicas_are_refused_unless_forced()
    {
        _world.CreatePool("data", size: 4);
        AssertOk(new Command { CrushWeightSetCreate = new CrushWeightSetCreate { Pool = "data" } });
        CrushWeightSetReweight none = new()
        {
            Pool = "data",
            Item = "osd.3",
            Weights = { 0 },
        };

        ChangeResult refused = _world.Command(new Command { CrushWeightSetReweight = none });
        Assert.Equal(CommandStatus.Refused, refused.Status);
        ResultAssert.Is(ErrorCode.PlacementImpossible, refused, "3");

        none.Force = true;
        AssertOk(new Command { CrushWeightSetReweight = none });
    }

    [Fact]
    public void Invalid_commands_are_refused_with_a_descriptive_error()
    {
        _world.CreatePool("data");
        ResultAssert.Is(
            ErrorCode.PoolNotFound,
            GetRefusal(new Command { CrushWeightSetCreate = new CrushWeightSetCreate { Pool = "none" } }),
            "'none'"
        );
        ResultAssert.Is(
            ErrorCode.InvalidArgument,
            GetRefusal(new Command { CrushWeightSetCreate = new CrushWeightSetCreate { Positional = true } }),
            "compat"
        );
        ResultAssert.Is(ErrorCode.WeightSetNotFound, GetRefusal(Reweight("osd.1", 1)));
        AssertOk(new Command { CrushWeightSetCreate = new CrushWeightSetCreate { Pool = "data" } });
        ResultAssert.Is(ErrorCode.CrushItemNotFound, GetRefusal(Reweight("osd.9", 1)), "osd.9");
        ResultAssert.Is(
            ErrorCode.InvalidArgument,
            GetRefusal(Reweight("osd.1", -1)),
            "0",
            $"{CrushText.MaxDeviceWeight}"
        );
        ResultAssert.Is(ErrorCode.InvalidArgument, GetRefusal(Reweight("osd.1", 1, 1)), "1", "2");

        static Command Reweight(string item, params double[] weights) =>
            new()
            {
                CrushWeightSetReweight = new CrushWeightSetReweight
                {
                    Pool = "data",
                    Item = item,
                    Weights = { weights },
                },
            };
    }

    private void AssertOk(Command command)
    {
        ChangeResult result = _world.Command(command);
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }

    private ChangeResult GetRefusal(Command command)
    {
        ChangeResult result = _world.Command(command);
        Assert.NotEqual(CommandStatus.Ok, result.Status);
        return result;
    }
}
