using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.History;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>An operator cannot grow the map history without a bound, and PGs lose no epoch because of that.</summary>
public sealed class MapHistoryLimitTests
{
    private const string Operator = "client.oncall";

    private readonly World _world = World.WithOsds(3);
    private int _racks;

    [Fact]
    public void A_full_history_refuses_the_CRUSH_edits_of_an_operator_until_it_has_been_trimmed()
    {
        AuthAdd add = new()
        {
            Entity = Operator,
            Caps = new() { Mon = "profile operator" },
        };
        _world.Command(new Command { AuthAdd = add });
        Assert.Equal(CommandStatus.Ok, AddRack(Operator).Status);
        Assert.Null(_world.State.History.FindNextTrim());

        FillHistory();
        ResultAssert.Is(ErrorCode.LimitExceeded, AddRack(Operator), "past maps");
        ResultAssert.Is(ErrorCode.LimitExceeded, Send(Operator, new Command { OperationStart = new() }), "past maps");
        Assert.Equal(CommandStatus.Ok, AddRack("client.admin").Status);
        Assert.Equal(
            CommandStatus.Ok,
            Send(Operator, new Command { ChangeFlags = new() { Set = { "noout" } } }).Status
        );
        Assert.Equal(new Epoch(1), _world.State.History.Oldest);

        // The leader proposes this once no PG needs those epochs, although fewer than 500 are retained.
        Epoch oldest = _world.State.History.FindNextTrim()!.Value;
        _world.Apply(new Change { TrimMaps = new TrimMaps { OldestEpoch = oldest.Value } });

        MapHistory trimmed = _world.State.History;
        Assert.Equal(oldest, trimmed.Oldest);
        Assert.Equal(trimmed.Bytes, MapHistory.Restore(trimmed.OldestFull, trimmed.AllDeltas).History.Bytes);
        Assert.Equal(CommandStatus.Ok, AddRack(Operator).Status);
    }

    /// <summary>Appends large epochs. They stand in for hundreds of CRUSH edits, which would take much longer.</summary>
    private void FillHistory()
    {
        string padding = new('x', 1 << 20);
        OsdMap small = _world.Map;
        while (_world.State.History.Bytes <= MapHistory.MaxBytes)
        {
            AppendMap(small with { Blocklist = small.Blocklist.Add($"client.{padding}", long.MaxValue) });
            AppendMap(small);
        }
    }

    private void AppendMap(OsdMap content)
    {
        OsdMap previous = _world.Map;
        OsdMap next = (content with { Epoch = previous.Epoch.Next }).AsSuccessorOf(previous);
        _world.State = _world.State with
        {
            Map = next,
            History = _world.State.History.Append(previous, next),
            Digests = _world.State.Digests.WithMap(next),
        };
    }

    private ChangeResult AddRack(string entity)
    {
        _racks++;
        CrushAddBucket add = new() { Name = $"rack{_racks}", Type = "rack" };
        return Send(entity, new Command { CrushAddBucket = add });
    }

    private ChangeResult Send(string entity, Command command)
    {
        Change change = _world.Change(command);
        change.Sender.Entity = entity;
        return _world.Apply(change)[0];
    }
}
