using System.Diagnostics;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class ClientThrottleTests
{
    [Fact]
    public async Task An_operator_cannot_send_more_than_2_MiB_in_a_request()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        AuthAdd add = new()
        {
            Entity = "client.oncall",
            Caps = new() { Mon = "profile operator" },
        };
        await quorum.SubmitAsync(new Command { AuthAdd = add });
        MonitorService.MonitorServiceClient client = quorum.GetClient(quorum.Names[0], "client.oncall");

        Assert.Equal(CommandStatus.Ok, (await SubmitAsync(paddingBytes: 1 << 20)).Status);
        await Assert.ThrowsAsync<RpcException>(() => SubmitAsync(paddingBytes: 3 << 20));

        Task<CommandResult> SubmitAsync(int paddingBytes)
        {
            Command padded = new() { ChangeFlags = new() };
            padded.MergeFrom(ProposerTests.CreateUnknownField(paddingBytes));
            return client.SubmitCommandAsync(TestQuorum.WithId(padded)).ResponseAsync;
        }
    }

    [Fact]
    public async Task Even_an_administrator_cannot_send_more_than_8_MiB_in_a_request()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        MonitorService.MonitorServiceClient client = quorum.GetClient(quorum.Names[0]);

        Assert.Equal(CommandStatus.Invalid, (await SubmitCommentAsync(bytes: 7 << 20)).Status);
        RpcException refusal = await Assert.ThrowsAsync<RpcException>(() => SubmitCommentAsync(bytes: 9 << 20));
        Assert.Equal(StatusCode.ResourceExhausted, refusal.StatusCode);

        Task<CommandResult> SubmitCommentAsync(int bytes)
        {
            CrushSetMap set = new() { Text = "nonsense # ".PadRight(bytes), Force = true };
            return client.SubmitCommandAsync(TestQuorum.WithId(new Command { CrushSetMap = set })).ResponseAsync;
        }
    }

    [Fact]
    public async Task An_OSD_can_report_5000_PGs_but_no_list_that_would_fill_the_memory()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        uint upFrom = await quorum.BootOsdAsync(0);
        MonitorService.MonitorServiceClient osd = quorum.GetClient(quorum.Names[0], "osd.0");

        await ReportAsync(CreateBusyPgStat(), count: 5000);
        RpcException refusal = await Assert.ThrowsAsync<RpcException>(() => ReportAsync(new PgStat(), count: 120_000));
        Assert.Equal(StatusCode.ResourceExhausted, refusal.StatusCode);

        Task ReportAsync(PgStat pg, int count)
        {
            OsdStat stat = new() { UpFrom = upFrom };
            ReportStatsRequest report = new() { Osd = stat, Pgs = { Enumerable.Repeat(pg, count) } };
            return osd.ReportStatsAsync(report).ResponseAsync;
        }
    }

    [Fact]
    public async Task A_client_that_has_filled_the_log_waits_even_if_its_calls_are_forwarded()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(2);
        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(name => name != leader);
        AuthAdd add = new()
        {
            Entity = "client.greedy",
            Caps = new() { Mon = "allow rw" },
        };
        await quorum.SubmitAsync(new Command { AuthAdd = add });
        await quorum.WaitForMapAsync(follower, static map => map.Auth.ContainsKey("client.greedy"));
        MonitorService.MonitorServiceClient greedy = quorum.GetClient(follower, "client.greedy");

        // This takes 23 seconds' worth of the log, which is three more than a burst.
        Command padded = new() { ChangeFlags = new() { Set = { "noout" } } };
        padded.MergeFrom(ProposerTests.CreateUnknownField(bytes: 23 * (256 << 10)));
        Stopwatch watch = Stopwatch.StartNew();
        CommandResult result = await greedy.SubmitCommandAsync(TestQuorum.WithId(padded));
        Assert.Equal(CommandStatus.Ok, result.Status);

        // The request of a call that has waited is still intact.
        Command unset = new() { ChangeFlags = new() { Unset = { "noout" } } };
        result = await greedy.SubmitCommandAsync(TestQuorum.WithId(unset));

        Assert.Equal("no flags are set", result.Message);
        Assert.True(watch.Elapsed >= TimeSpan.FromSeconds(3), $"the client has waited for only {watch.Elapsed}");
    }

    /// <summary>Creates the statistics of a PG in which every number is set.</summary>
    private static PgStat CreateBusyPgStat()
    {
        PgStat stat = new()
        {
            State = "active+undersized+degraded+remapped+backfilling",
            Up = { 1, 2, 3 },
            Acting = { 1, 2, 3 },
            CompleteReplicas = { 1, 2 },
            PossibleHolders = { 1, 2, 3, 4 },
        };
        foreach (FieldDescriptor field in PgStat.Descriptor.Fields.InFieldNumberOrder())
        {
            object value = field.Accessor.GetValue(stat);
            if (value is int or uint or long or ulong)
            {
                field.Accessor.SetValue(stat, Convert.ChangeType(1_000_000, value.GetType(), provider: null));
            }
        }

        return stat;
    }
}
