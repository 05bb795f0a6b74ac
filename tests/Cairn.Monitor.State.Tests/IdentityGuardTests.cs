using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>A command that expects an identity does not reach a successor with the same name.</summary>
public sealed class IdentityGuardTests
{
    private const int Osd = 7;

    private readonly World _world = World.WithOsds(3);

    public static TheoryData<ResourceKind, string> Resources { get; } =
        new()
        {
            { ResourceKind.Pool, "scratch" },
            { ResourceKind.Osd, "osd.7" },
            { ResourceKind.Entity, "client.web" },
        };

    [Theory]
    [MemberData(nameof(Resources))]
    public void A_removal_spares_a_successor_that_was_created_earlier_in_the_same_entry(ResourceKind kind, string name)
    {
        AssertOk(_world.Command(CreateAddition(kind, name)));
        Command stale = CreateRemoval(kind, name);
        stale.Expect(kind, name, _world.Map);

        IReadOnlyList<ChangeResult> results = _world.Apply(
            _world.Change(CreateRemoval(kind, name)),
            _world.Change(CreateAddition(kind, name)),
            _world.Change(stale)
        );

        AssertOk(results[0]);
        AssertOk(results[1]);
        ResultAssert.Is(ErrorCode.ConcurrentChange, results[2]);
        Assert.True(Exists(kind, name));
    }

    [Theory]
    [MemberData(nameof(Resources))]
    public void A_removal_of_the_expected_resource_succeeds_and_so_does_its_retry(ResourceKind kind, string name)
    {
        AssertOk(_world.Command(CreateAddition(kind, name)));
        Command removal = CreateRemoval(kind, name);
        removal.Expect(kind, name, _world.Map);
        AssertOk(_world.CreatePool("unrelated"));
        Change change = _world.Change(removal);

        AssertOk(_world.Apply(change)[0]);
        AssertOk(_world.Apply(change)[0]);

        Assert.False(Exists(kind, name));
    }

    [Fact]
    public void A_name_that_was_unused_does_not_refer_to_a_later_resource()
    {
        Command stale = CreateRemoval(ResourceKind.Osd, "osd.7");
        stale.Expect(ResourceKind.Osd, "osd.7", _world.Map);
        AssertOk(_world.Command(CreateAddition(ResourceKind.Osd, "osd.7")));

        ResultAssert.Is(ErrorCode.ConcurrentChange, _world.Command(stale));
    }

    [Fact]
    public void Expectations_that_are_unknown_or_too_costly_to_check_are_invalid()
    {
        Command unknown = new() { ChangeFlags = new() };
        unknown.Expect((ResourceKind)99, new ResourceReference("x", ResourceIdentity.None));
        Command costly = new() { ChangeFlags = new() };
        for (int i = 0; i < 17; i++)
        {
            costly.Expect(ResourceKind.Pool, $"pool{i}", _world.Map);
        }

        Assert.Equal(CommandStatus.Invalid, _world.Command(unknown).Status);
        Assert.Equal(CommandStatus.Invalid, _world.Command(costly).Status);
    }

    private static void AssertOk(ChangeResult result) => Assert.True(result.Status == CommandStatus.Ok, result.Message);

    private bool Exists(ResourceKind kind, string name) =>
        kind switch
        {
            ResourceKind.Pool => _world.Map.FindPool(name) is not null,
            ResourceKind.Osd => _world.Map.GetOsd(new OsdId(Osd)) is not null,
            _ => _world.Map.Auth.ContainsKey(name),
        };

    private static Command CreateAddition(ResourceKind kind, string name)
    {
        PoolCreate pool = new()
        {
            Name = name,
            Size = 3,
            PgNum = 1,
        };
        OsdCreate osd = new() { Id = Osd, Uuid = WireGuid.Write(Guid.NewGuid()) };
        return kind switch
        {
            ResourceKind.Pool => new() { PoolCreate = pool },
            ResourceKind.Osd => new() { OsdCreate = osd },
            _ => new() { AuthAdd = new() { Entity = name } },
        };
    }

    private static Command CreateRemoval(ResourceKind kind, string name)
    {
        PoolRemove pool = new()
        {
            Name = name,
            ConfirmName = name,
            Confirm = true,
        };
        OsdRemove osd = new() { Osd = Osd, Confirm = true };
        return kind switch
        {
            ResourceKind.Pool => new() { PoolRemove = pool },
            ResourceKind.Osd => new() { OsdRemove = osd },
            _ => new() { AuthRemove = new() { Entity = name } },
        };
    }
}
