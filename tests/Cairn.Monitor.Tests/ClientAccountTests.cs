using Cairn.Common;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.DataPlane;
using Cairn.Monitor.Accounts;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Tests;

public sealed class ClientAccountTests
{
    private readonly FrozenClock _clock = new();

    [Fact]
    public async Task The_calls_of_an_overdrawn_account_wait_but_its_heartbeats_do_not()
    {
        ClientAccount account = CreateAccount();
        account.ChargeCpu(TimeSpan.FromMilliseconds(700));
        Assert.False(account.IsOverdrawn);
        account.ChargeCpu(TimeSpan.FromMilliseconds(500));
        using CancellationTokenSource stop = new();

        Task call = account.ServeCallInTurnAsync(static () => Task.CompletedTask, stop.Token);
        Task heartbeat = account.ServeHeartbeatInTurnAsync(static () => Task.CompletedTask, stop.Token);
        account.ChargeBytes(10 << 20);
        Task excessiveHeartbeat = account.ServeHeartbeatInTurnAsync(static () => Task.CompletedTask, stop.Token);

        Assert.Equal((false, true, false), (call.IsCompleted, heartbeat.IsCompleted, excessiveHeartbeat.IsCompleted));
        await stop.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => call);

        // The canceled call has given up its turn.
        _clock.Seconds += 60;
        await account
            .ServeCallInTurnAsync(static () => Task.CompletedTask, CancellationToken.None)
            .WaitAsync(Hang.Limit);
    }

    [Fact]
    public void An_idle_account_saves_up_no_more_than_its_burst()
    {
        ClientAccount account = CreateAccount();
        _clock.Seconds += 3600;

        account.ChargeCpu(TimeSpan.FromSeconds(1));

        Assert.Equal(TimeSpan.FromSeconds(2), account.Debt);
    }

    [Fact]
    public async Task A_call_pays_for_its_CPU_time_on_other_threads()
    {
        ClientAccount account = CreateAccount();
        TimeSpan debtBefore = account.Debt;
        TimeSpan work = TimeSpan.FromMilliseconds(10);

        CallMeter meter = CallMeter.Start(account);
        await Task.Run(() => UseCpu(work));
        meter.Stop();

        await Hang.UntilAsync(() => Task.FromResult(account.Debt - debtBefore >= 4 * work));
        Assert.Null(CallMeter.CurrentAccount);
    }

    [Fact]
    public void Only_the_sender_that_modifies_the_map_pays_for_the_epoch()
    {
        Change genesis = new() { Genesis = new Genesis { Fsid = WireGuid.Write(Guid.NewGuid()) } };
        MonitorState state = MonitorState.Empty.Apply(CreateEntry(genesis)).State;
        Change setFlag = CreateChange(new Command { ChangeFlags = new() { Set = { "noout" } } });
        Change refused = CreateChange(new Command { ConfigRemove = new() });
        ClientAccount editor = CreateAccount();
        TimeSpan debtBefore = editor.Debt;

        AppliedEntry trial = new EntryMeter([editor, null]).ApplyAsTrial(state, CreateEntry(setFlag, refused));

        Assert.Equal([ChangeEffect.Map, ChangeEffect.None], trial.Effects);
        Assert.True(editor.Debt - debtBefore >= TimeSpan.FromMilliseconds(40));
    }

    private static Change CreateChange(Command command) => new() { Command = TestQuorum.WithId(command) };

    private static LogEntry CreateEntry(params Change[] changes) =>
        new() { FeatureLevel = FeatureLevel.Latest, Changes = { changes } };

    private static void UseCpu(TimeSpan amount)
    {
        TimeSpan end = ThreadCpuClock.Read() + amount;
        while (ThreadCpuClock.Read() < end)
        {
            Thread.SpinWait(100);
        }
    }

    private ClientAccount CreateAccount() => new(EntityName.Client("greedy"), new RejectionLog(_clock), _clock);

    private sealed class FrozenClock : TimeProvider
    {
        public long Seconds { get; set; }

        public override long TimestampFrequency => 1;

        public override long GetTimestamp() => Seconds;
    }
}
