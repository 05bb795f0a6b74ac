using System.Diagnostics.Metrics;
using System.Security.Cryptography.X509Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;

namespace Cairn.Client.Tests.PublicApi;

public sealed class CairnClientTests
{
    private static readonly TimeSpan WaitTimeout = Hang.Limit;

    /// <summary>
    /// A web server must start even while its cluster is down, and its container disposes singletons in either case.
    /// </summary>
    [Fact]
    public async Task A_client_can_be_created_without_a_cluster_and_connects_on_first_use()
    {
        await using ClientFixture world = new();
        await world.StopMonitorAsync();
        using CairnClient client = new(world.Options with { ConnectTimeout = TimeSpan.FromMilliseconds(300) });
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => client.OpenPoolAsync("data"));
        Assert.Equal((CairnStatus.Unreachable, true, false), (e.Status, e.IsTransient, e.MayBeApplied));
        world.StartMonitor();
        PoolContext pool = await OpenAsync(client).WaitAsync(WaitTimeout);
        await pool.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(WaitTimeout);
        Assert.Equal([1], await pool.ReadAsync("o").WaitAsync(WaitTimeout));
    }

    [Fact]
    public async Task A_disposed_client_opens_no_pool()
    {
        await using ClientFixture world = new();
        CairnClient client = await CairnClient.ConnectAsync(world.Options);
        await Assert.ThrowsAsync<ArgumentOutOfRangeException>(() => client.CreatePoolAsync("empty", copies: 0));
        await client.DisposeAsync();
        await Assert.ThrowsAsync<ObjectDisposedException>(() => client.OpenPoolAsync("data"));
        await Assert.ThrowsAsync<ObjectDisposedException>(() => client.OpenPoolAsync("other"));
    }

    [Fact]
    public async Task A_new_client_fails_at_once_if_the_monitors_have_lost_history()
    {
        await using ClientFixture world = new();
        world.Monitor.HistoryLoss = "rolled back";
        await using CairnClient client = new(world.Options);
        ErrorAssert.Is(
            ErrorCode.HistoryDiverged,
            await Assert.ThrowsAnyAsync<CairnException>(() => client.OpenPoolAsync("data"))
        );
    }

    [Fact]
    public void Invalid_options_throw_a_CairnException_that_names_the_problem()
    {
        CairnException none = Assert.Throws<CairnException>(() =>
            new CairnClient(new CairnClientOptions { Entity = "client.web", Monitors = ["10.0.0.1:3300"] })
        );
        Assert.Equal(CairnStatus.Misconfigured, none.Status);
        Assert.Contains("fsid", none.Message, StringComparison.Ordinal);
        CairnException unknown = Assert.Throws<CairnException>(() =>
            new CairnClient(
                new CairnClientOptions
                {
                    Entity = "client.web",
                    Settings = new Dictionary<string, string> { ["objecter_inflight_op"] = "7" },
                }
            )
        );
        ErrorAssert.Is(
            ErrorCode.OptionUnknown,
            unknown.ErrorCode,
            unknown.Message,
            "CairnClientOptions",
            "'objecter_inflight_op'",
            "'objecter_inflight_ops'"
        );
        Assert.Throws<CairnException>(() =>
            new CairnClient(CairnClientOptions.FromFile("/nowhere/cairn.conf", "client.web"))
        );
    }

    [Fact]
    public async Task Certificates_can_be_supplied_in_memory()
    {
        await using ClientFixture world = new();
        string directory = world.Cluster.TlsDirectory;
        using X509Certificate2 own = X509Certificate2.CreateFromPemFile(
            Path.Combine(directory, "client.admin.crt"),
            Path.Combine(directory, "client.admin.key")
        );
        using X509Certificate2 authority = X509CertificateLoader.LoadCertificateFromFile(
            Path.Combine(directory, "ca.crt")
        );
        CairnClientOptions options = world.Options with
        {
            TlsDirectory = null,
            Certificate = own,
            Authority = authority,
        };
        await using (CairnClient client = await CairnClient.ConnectAsync(options).WaitAsync(WaitTimeout))
        {
            await (await client.OpenPoolAsync("data")).WriteFullAsync("o", new byte[] { 1 }).WaitAsync(WaitTimeout);
        }

        Assert.True(own.HasPrivateKey); // The caller still owns the certificate.
    }

    [Fact]
    public async Task A_command_rejected_by_the_monitors_throws_a_CairnException()
    {
        await using ClientFixture world = new();
        await using CairnClient client = new(world.Options);
        world.Monitor.CreateResult = static () =>
            new CommandResult { Status = CommandStatus.Exists, Message = "there is a pool 'data'" };
        CairnException e = await Assert.ThrowsAsync<CommandRefusedException>(() =>
            client.CreatePoolAsync("data").WaitAsync(WaitTimeout)
        );
        Assert.Equal((CairnStatus.Exists, "there is a pool 'data'", false), (e.Status, e.Message, e.MayBeApplied));
        Assert.Equal("ALREADY_EXISTS", e.Code); // The reply has no code, like that of an older monitor.
        Assert.Equal("data", Assert.Single(world.Monitor.Commands).Command.PoolCreate.Name);
    }

    /// <summary>Volumes rely on this exception to wait instead of failing.</summary>
    [Fact]
    public async Task A_command_without_monitors_times_out()
    {
        await using ClientFixture world = new();
        Dictionary<string, string> settings = new(world.Options.Settings) { ["rados_mon_op_timeout"] = "300ms" };
        await using CairnClient client = new(world.Options with { Settings = settings });
        await OpenAsync(client).WaitAsync(WaitTimeout);
        await world.StopMonitorAsync();
        byte[] command = Google.Protobuf.MessageExtensions.ToByteArray(
            new Command { NamespaceRelease = new NamespaceRelease() }
        );
        await Assert.ThrowsAsync<OperationTimeoutException>(() =>
            client.SendCommandAsync(command).WaitAsync(WaitTimeout)
        );
    }

    [Fact]
    public async Task A_meter_listener_sees_the_operations_in_flight()
    {
        await using ClientFixture world = new();
        await using CairnClient client = new(world.Options);
        PoolContext pool = await OpenAsync(client).WaitAsync(WaitTimeout);
        world.Cluster.Osds[world.Cluster.GetPrimary("o")].ChooseAction = static _ => Fakes.FakeOsdAction.Ignore;
        Task unanswered = pool.WriteFullAsync("o", new byte[] { 1 });
        List<(string Name, int Value)> measurements = [];
        using MeterListener listener = new()
        {
            InstrumentPublished = static (instrument, l) => l.EnableMeasurementEvents(instrument),
        };
        listener.SetMeasurementEventCallback<int>(
            (instrument, value, _, _) => measurements.Add((instrument.Name, value))
        );
        listener.Start();
        listener.RecordObservableInstruments();
        Assert.Contains(("cairn.client.operations.active", 1), measurements);
        Assert.False(unanswered.IsCompleted);
    }

    /// <summary>Retries on transient errors, as an application would.</summary>
    private static async Task<PoolContext> OpenAsync(CairnClient client)
    {
        while (true)
        {
            try
            {
                return await client.OpenPoolAsync("data");
            }
            catch (CairnException e) when (e.IsTransient)
            {
                // The monitor has only just started.
            }
        }
    }
}
