using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Sessions;
using Cairn.Monitor.State.Wire;
using CsCheck;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

/// <summary>
/// Tests that commands are executed at most once. Each command blocklists an entity, which the test then removes from
/// the map, so that a second execution is visible.
/// </summary>
public sealed class SessionTests
{
    private const string Admin = "client.admin";
    private const string Viewer = "client.viewer";
    private const int Limit = 4;

    private World _world = CreateWorld(FeatureLevel.Latest);
    private int _lastId;

    [Fact]
    public void A_retry_gets_its_result_however_many_commands_another_entity_sends()
    {
        Change change = CreateChange(Admin);
        ChangeResult first = AssertExecuted(change);

        Flood(Viewer, 20 * Limit);

        Assert.Equal(first, AssertNotExecuted(change));
        Assert.Equal(1 + Limit, _world.State.Sessions.Count);
    }

    [Fact]
    public void The_outcome_is_unknown_once_the_same_entity_has_displaced_the_session()
    {
        Change change = CreateChange(Admin);
        ChangeResult first = AssertExecuted(change);

        Flood(Admin, Limit - 1);
        Assert.Equal(first, AssertNotExecuted(change));

        Flood(Admin, 1);
        AssertUnknown(change);
    }

    [Fact]
    public void An_evicted_session_continues_with_a_new_stamp_and_still_refuses_its_earlier_command()
    {
        Change first = CreateChange(Admin);
        AssertExecuted(first);
        Flood(Admin, Limit);

        AssertExecuted(CreateSuccessor(first));
        AssertUnknown(first);
    }

    [Fact]
    public void A_later_command_of_the_session_in_the_same_entry_keeps_its_result()
    {
        Change first = CreateChange(Admin);
        Change second = CreateSuccessor(first);

        IReadOnlyList<ChangeResult> results = _world.Apply(first, second, first);

        Assert.Equal(CommandStatus.OutcomeUnknown, results[2].Status);
        TakeExecuted();
        Assert.Equal(results[1], AssertNotExecuted(second));
    }

    [Fact]
    public void A_command_without_a_stamp_is_not_executed_even_in_an_open_session()
    {
        Change first = CreateChange(Admin);
        AssertExecuted(first);
        Change second = CreateSuccessor(first);
        second.Command.Session.Stamp = null;

        Assert.Equal(CommandStatus.StampRequired, AssertNotExecuted(second).Status);
    }

    [Fact]
    public void A_stamp_from_the_future_is_refused_in_the_log_but_not_by_a_leader_that_may_be_behind()
    {
        Change change = CreateChange(Admin);
        change.Command.Session.Stamp.Count++;

        Assert.Null(_world.State.Sessions.FindReply(Admin, change.Command.Session));
        AssertUnknown(change);
    }

    [Fact]
    public void Another_entity_can_neither_read_nor_displace_a_result_by_using_the_same_session_ID()
    {
        Change change = CreateChange(Admin);
        ChangeResult first = AssertExecuted(change);
        Change forged = CreateSuccessor(change);
        forged.Sender.Entity = Viewer;

        Assert.Null(_world.State.Sessions.FindResult(Viewer, change.Command.Session));
        AssertExecuted(forged);
        Assert.Equal(first, AssertNotExecuted(change));
    }

    [Fact]
    public void A_command_of_one_monitor_can_be_retried_through_another()
    {
        Change change = CreateChange("mon.a");
        ChangeResult first = AssertExecuted(change);

        change.Sender.Entity = "mon.b";
        Assert.Equal(first, AssertNotExecuted(change));
        Assert.Equal(first, _world.State.Sessions.FindResult(CommandSessionTable.Monitors, change.Command.Session));
    }

    [Fact]
    public void A_full_table_grows_only_by_a_reserve_for_each_entity_and_takes_nothing_from_others()
    {
        Change change = CreateChange(Admin);
        ChangeResult first = AssertExecuted(change);
        const int Entities = 20;
        for (int i = 0; i < Entities; i++)
        {
            Flood($"client.{i}", Limit);
        }

        Assert.InRange(_world.State.Sessions.Count, 4 * Limit, (4 * Limit) + Entities);
        Assert.Equal(first, AssertNotExecuted(change));
        AssertExecuted(CreateChange(Viewer));
    }

    [Theory]
    [InlineData(Admin)]
    [InlineData(Viewer)]
    public void An_expired_session_is_removed_and_its_command_is_never_executed_again(string nextSender)
    {
        Change change = CreateChange(Admin);
        AssertExecuted(change);

        _world.NowMs += CommandSessionTable.LifetimeMs;
        Flood(nextSender, 1);

        Assert.Equal(1, _world.State.Sessions.Count);
        AssertUnknown(change);
        AssertExecuted(CreateChange(Admin));
        AssertUnknown(change);
    }

    [Fact]
    public void A_command_with_only_an_ID_is_never_executed_again()
    {
        Change change = CreateChange(Admin);
        change.Command.Session = CommandSessionTable.CreateImplicitSession(change.Command.Id);
        ChangeResult first = AssertExecuted(change);

        Flood(Viewer, 2 * Limit);
        Assert.Equal(first, AssertNotExecuted(change));
        Flood(Admin, Limit);
        AssertUnknown(change);
    }

    [Fact]
    public void A_command_from_before_a_monitor_recovery_is_not_executed_again()
    {
        MonitorState backup = _world.State.WithoutCommandResults();
        Change change = CreateChange(Admin);
        AssertExecuted(change);

        MonitorRecoveryPlan plan = MonitorRecoveryPlan.Create(backup, null, [])!;
        _world.State = plan.BuildState(new MonitorEntry("b", "10.0.0.2:3300", "10.0.0.2:3301"));
        RestartFromSnapshot();

        AssertUnknown(change);
        AssertExecuted(CreateChange(Admin));
    }

    [Fact]
    public void A_retry_in_the_log_of_the_first_release_is_recognized_by_its_ID_until_the_level_rises()
    {
        _world = CreateWorld(FeatureLevel.Oldest);
        Change change = CreateChange(Admin);
        change.Command.Session = null;
        ChangeResult first = AssertExecuted(change);

        RestartFromSnapshot();
        Assert.Equal(first, AssertNotExecuted(change));

        _world.LogFeatureLevel = FeatureLevel.Release02;
        _world.Apply(new Change { Expire = new Expire() });
        Assert.Empty(MonitorSnapshot.Parser.ParseFrom(MonitorStateCodec.Encode(_world.State)).Commands);
    }

    [Fact]
    public void A_session_in_the_log_of_the_first_release_is_ignored()
    {
        _world = CreateWorld(FeatureLevel.Oldest);
        Change change = CreateChange(Admin);
        change.Command.Session.Stamp = null;

        ChangeResult first = AssertExecuted(change);

        Assert.Equal(first, AssertNotExecuted(change));
        Assert.Equal(0, _world.State.Sessions.Count);
    }

    [Fact]
    public void A_retry_in_the_log_of_the_first_release_is_executed_again_after_4096_other_commands()
    {
        _world = CreateWorld(FeatureLevel.Oldest);
        Change change = CreateChange(Admin);
        ChangeResult first = AssertExecuted(change);

        // AssertExecuted has sent one other command, which removed the target from the blocklist.
        Flood(Viewer, 4094);
        Assert.Equal(first, AssertNotExecuted(change));

        Flood(Viewer, 1);
        AssertExecuted(change);
    }

    [Fact]
    public void A_client_reuses_its_session_and_asks_for_a_stamp_only_after_a_pause()
    {
        ClientSessions client = new();
        Command first = client.Begin(new Command(), CreateId(), nowMs: 0);
        CommandResult refusal = new() { Status = CommandStatus.StampRequired, Stamp = _world.State.Sessions.Stamp };
        Command? stamped = client.OnReply(first, sentAtMs: 0, refusal);

        Assert.Null(first.Session.Stamp);
        Assert.Equal((first.Id, refusal.Stamp), (stamped!.Id, stamped.Session.Stamp));
        Assert.Null(client.OnReply(stamped, sentAtMs: 0, refusal));
        client.End(first);

        Command second = client.Begin(new Command(), CreateId(), ClientSessions.StampLifetimeMs - 1);
        Command concurrent = client.Begin(new Command(), CreateId(), ClientSessions.StampLifetimeMs);
        Assert.Equal((first.Session.Id, 2ul), (second.Session.Id, second.Session.Sequence));
        Assert.Equal(refusal.Stamp, second.Session.Stamp);
        Assert.NotEqual(first.Session.Id, concurrent.Session.Id);
        Assert.Null(concurrent.Session.Stamp);
    }

    [Fact]
    public void No_command_is_executed_twice_despite_floods_delays_duplicates_and_restarts() =>
        Gen.Int[0, 1_000_000].Sample(RunRandomHistory, iter: 25, threads: 1);

    private static World CreateWorld(uint level)
    {
        World world = new(level);
        world.Limits.SessionsPerEntityMax = Limit;
        return world;
    }

    private void RunRandomHistory(int seed)
    {
        _world = CreateWorld(FeatureLevel.Latest);
        Random random = new(seed);
        Process[] processes = [new(Admin), new(Admin), new(Admin), new(Viewer)];
        List<Call> calls = [];
        HashSet<string> executed = [];
        for (int step = 0; step < 300; step++)
        {
            Process process = processes[random.Next(processes.Length)];
            int action = random.Next(100);
            if (action < 25 || calls.Count == 0)
            {
                Command command = process.Sessions.Begin(CreateCommand(), CreateId(), _world.NowMs);
                calls.Add(new Call(process, command, _world.NowMs));
            }
            else if (action < 90)
            {
                Deliver(random, calls, executed);
            }
            else
            {
                Disturb(random, process.Entity);
            }
        }

        Assert.NotEmpty(executed);
    }

    private void Disturb(Random random, string entity)
    {
        _world.NowMs += random.Next(8) == 0 ? CommandSessionTable.LifetimeMs : random.Next(1000);
        Flood(entity, random.Next(2 * Limit));
        RestartFromSnapshot();
    }

    /// <summary>Applies copies of recent or very old calls in one entry. Half of the replies are lost.</summary>
    private void Deliver(Random random, List<Call> calls, HashSet<string> executed)
    {
        int window = random.Next(4) == 0 ? calls.Count : Math.Min(calls.Count, 4);
        Call[] copies = random.GetItems(calls[^window..].ToArray(), 1 + random.Next(3));
        IReadOnlyList<ChangeResult> results = _world.Apply([.. copies.Select(static call => call.ToChange())]);
        foreach (string target in TakeExecuted())
        {
            Assert.True(executed.Add(target), $"the command for {target} was executed twice");
        }

        foreach ((Call call, ChangeResult result) in copies.Zip(results))
        {
            if (result.Status == CommandStatus.Ok)
            {
                Assert.Contains(call.Command.BlocklistAdd.Entity, executed);
            }

            if (call.IsWaiting && random.Next(2) == 0)
            {
                Reply(call, result, calls);
            }
            else if (call.IsWaiting && random.Next(10) == 0)
            {
                // The client gives up, and reuses the session while copies of the command are still under way.
                call.IsWaiting = false;
                call.Process.Sessions.End(call.Command);
            }
        }
    }

    private void Reply(Call call, ChangeResult result, List<Call> calls)
    {
        CommandResult reply = result.ToWire();
        reply.Stamp = _world.State.Sessions.Stamp;
        call.IsWaiting = false;

        Command? stamped = call.Process.Sessions.OnReply(call.Command, call.SentAtMs, reply);
        if (stamped is null)
        {
            call.Process.Sessions.End(call.Command);
        }
        else
        {
            calls.Add(new Call(call.Process, stamped, _world.NowMs));
        }
    }

    private ByteString CreateId()
    {
        _lastId++;
        return WireGuid.Write(new Guid(_lastId, 1, 1, new byte[8]));
    }

    private Command CreateCommand()
    {
        _lastId++;
        return new Command { BlocklistAdd = new BlocklistAdd { Entity = $"client.target{_lastId}" } };
    }

    /// <summary>Returns the first command of a new session, with the current stamp.</summary>
    private Change CreateChange(string entity)
    {
        Change change = _world.Change(CreateCommand());
        change.Sender.Entity = entity;
        return change;
    }

    private Change CreateSuccessor(Change previous)
    {
        Change next = CreateChange(previous.Sender.Entity);
        next.Command.Session.Id = previous.Command.Session.Id;
        next.Command.Session.Sequence = previous.Command.Session.Sequence + 1;
        return next;
    }

    /// <summary>Opens new sessions with commands that are refused.</summary>
    private void Flood(string entity, int count)
    {
        for (int i = 0; i < count; i++)
        {
            Change change = _world.Change(new Command());
            change.Sender.Entity = entity;
            Assert.Equal(CommandStatus.Invalid, _world.Apply(change)[0].Status);
        }
    }

    private void RestartFromSnapshot() =>
        _world.State = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State));

    /// <summary>Returns the targets of the commands that were executed since the last call.</summary>
    private string[] TakeExecuted()
    {
        string[] targets = [.. _world.Map.Blocklist.Keys];
        foreach (string target in targets)
        {
            // A command without a session leaves the table unchanged.
            Change removal = _world.Change(new Command { BlocklistRemove = new BlocklistRemove { Entity = target } });
            removal.Command.Session = null;
            _world.Apply(removal);
        }

        return targets;
    }

    private ChangeResult AssertExecuted(Change change)
    {
        ChangeResult result = _world.Apply(change)[0];
        Assert.Equal([change.Command.BlocklistAdd.Entity], TakeExecuted());
        return result;
    }

    private ChangeResult AssertNotExecuted(Change change)
    {
        ChangeResult result = _world.Apply(change)[0];
        Assert.Empty(TakeExecuted());
        return result;
    }

    private void AssertUnknown(Change change)
    {
        ChangeResult result = AssertNotExecuted(change);
        Assert.Equal((CommandStatus.OutcomeUnknown, ErrorCode.OutcomeUnknown), (result.Status, result.Code));
    }

    private sealed record Process(string Entity)
    {
        public ClientSessions Sessions { get; } = new();
    }

    /// <summary>A command that was sent. Copies of it may arrive at any later time.</summary>
    private sealed record Call(Process Process, Command Command, long SentAtMs)
    {
        public bool IsWaiting { get; set; } = true;

        public Change ToChange() =>
            new()
            {
                Command = Command,
                Sender = new Sender { Entity = Process.Entity },
            };
    }
}
