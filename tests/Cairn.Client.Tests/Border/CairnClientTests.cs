using System.Diagnostics.Metrics;
using System.Security.Cryptography.X509Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;

namespace Cairn.Client.Tests.Border;

public sealed class CairnClientTests
{
    private static readonly TimeSpan Patience = Hang.Limit;

    /// <summary>A web server starts also while its cluster is down, and its container disposes of singletons either way.</summary>
    [Fact]
    public async Task A_client_is_made_without_a_cluster_and_connects_when_it_is_used()
    {
        await using ClientWorld world = new();
        await world.StopMonitorAsync();
        using CairnClient client = new(world.Options with { ConnectTimeout = TimeSpan.FromMilliseconds(300) });
        CairnException e = await Assert.ThrowsAsync<CairnException>(() => client.OpenPoolAsync("data"));
        Assert.Equal((CairnStatus.Unreachable, true, false), (e.Status, e.IsTransient, e.MayBeApplied));
        world.StartMonitor();
        PoolContext pool = await OpenAsync(client).WaitAsync(Patience);
        await pool.WriteFullAsync("o", new byte[] { 1 }).WaitAsync(Patience);
        Assert.Equal([1], await pool.ReadAsync("o").WaitAsync(Patience));
    }

    [Fact]
    public void Wrong_options_are_the_librarys_own_exception_and_name_what_is_wrong()
    {
        CairnException none = Assert.Throws<CairnException>(
            () => new CairnClient(new CairnClientOptions { Entity = "client.web", Monitors = ["10.0.0.1:3300"] }));
        Assert.Equal(CairnStatus.Misconfigured, none.Status);
        Assert.Contains("fsid", none.Message, StringComparison.Ordinal);
        CairnException unknown = Assert.Throws<CairnException>(
            () => new CairnClient(new CairnClientOptions
            {
                Entity = "client.web", Settings = new Dictionary<string, string> { ["objecter_inflight_op"] = "7" },
            }));
        ErrorAssert.Is(
            ErrorCode.OptionUnknown,
            unknown.ErrorCode,
            unknown.Message,
            "CairnClientOptions",
            "'objecter_inflight_op'",
            "'objecter_inflight_ops'");
        Assert.Throws<CairnException>(() => new CairnClient(CairnClientOptions.FromFile("/nowhere/cairn.conf", "client.web")));
    }

    [Fact]
    public async Task Certificates_need_not_be_in_files()
    {
        await using ClientWorld world = new();
        string folder = world.Cluster.TlsDirectory;
        using X509Certificate2 own = X509Certificate2.CreateFromPemFile(
            Path.Combine(folder, "client.admin.crt"), Path.Combine(folder, "client.admin.key"));
        using X509Certificate2 authority = X509CertificateLoader.LoadCertificateFromFile(Path.Combine(folder, "ca.crt"));
        CairnClientOptions options = world.Options with { TlsDirectory = null, Certificate = own, Authority = authority };
        await using (CairnClient client = await CairnClient.ConnectAsync(options).WaitAsync(Patience))
        {
            await (await client.OpenPoolAsync("data")).WriteFullAsync("o", new byte[] { 1 }).WaitAsync(Patience);
        }

        Assert.True(own.HasPrivateKey); // Still the caller's.
    }

    [Fact]
    public async Task What_the_monitors_refuse_is_the_librarys_own_exception()
    {
        await using ClientWorld world = new();
        await using CairnClient client = new(world.Options);
        world.Monitor.Answer = static () => new CommandResult { Status = CommandStatus.Exists, Message = "there is a pool 'data'" };
        CairnException e = await Assert.ThrowsAsync<CommandRefusedException>(() => client.CreatePoolAsync("data").WaitAsync(Patience));
        Assert.Equal((CairnStatus.Exists, "there is a pool 'data'", false), (e.Status, e.Message, e.MayBeApplied));
        Assert.Equal("ALREADY_EXISTS", e.Code); // The reply has no code, like that of an older monitor.
        Assert.Equal("data", Assert.Single(world.Monitor.Commands).Command.PoolCreate.Name);
    }

    /// <summary>Volumes tell by it that they have to wait, rather than fail.</summary>
    [Fact]
    public async Task Who_writes_a_volume_is_not_settled_without_monitors()
    {
        await using ClientWorld world = new();
        Dictionary<string, string> settings = new(world.Options.Settings) { ["rados_mon_op_timeout"] = "300ms" };
        await using CairnClient client = new(world.Options with { Settings = settings });
        PoolContext pool = await OpenAsync(client).WaitAsync(Patience);
        await world.StopMonitorAsync();
        CairnException e = await Assert.ThrowsAsync<CairnException>(
            () => client.ControlOf(pool).ReleaseAsync(CancellationToken.None).WaitAsync(Patience));
        Assert.Equal(CairnStatus.Unreachable, e.Status);
    }

    /// <summary>Forgetting the previous servers readmits their clients, which may not know what was written since.</summary>
    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task Release_fences_the_writer_or_else_forgets_the_previous_servers(bool isWritten)
    {
        await using ClientWorld world = new();
        OsdMap map = world.Cluster.Map;
        NamespaceState state = new(new NamespaceId(map.FindPool("data")!.Id, ""))
        {
            Generation = map.Epoch, // On the wire, generation 0 means that the state was removed.
            Writers = isWritten ? [new NamespaceWriter("client.b", 7, "b", 0, new Epoch(1)) { Place = "there" }] : [],
            Former = [new FormerPlace("here", Shares: false, IsTaken: true)],
        };
        world.Monitor.Map = map with { Namespaces = map.Namespaces.SetItem(state.Id, state) };
        await using CairnClient client = new(world.Options);
        PoolContext pool = await OpenAsync(client).WaitAsync(Patience);
        await client.ControlOf(pool).FenceOffAllAsync(CancellationToken.None).WaitAsync(Patience);
        NamespaceRelease release = Assert.Single(world.Monitor.Commands).Command.NamespaceRelease;
        Assert.Equal(isWritten ? (7UL, true, "") : (0UL, false, "here"), (release.Incarnation, release.IsForced, release.LeftPlace));
    }

    [Fact]
    public async Task Whoever_listens_hears_what_is_under_way()
    {
        await using ClientWorld world = new();
        await using CairnClient client = new(world.Options);
        PoolContext pool = await OpenAsync(client).WaitAsync(Patience);
        world.Cluster.Osds[world.Cluster.PrimaryOf("o")].Decide = static _ => Fakes.Fate.Swallow;
        Task silent = pool.WriteFullAsync("o", new byte[] { 1 });
        List<(string Name, int Value)> heard = [];
        using MeterListener listener = new() { InstrumentPublished = static (instrument, l) => l.EnableMeasurementEvents(instrument) };
        listener.SetMeasurementEventCallback<int>((instrument, value, _, _) => heard.Add((instrument.Name, value)));
        listener.Start();
        listener.RecordObservableInstruments();
        Assert.Contains(("cairn.client.operations.active", 1), heard);
        Assert.False(silent.IsCompleted);
    }

    /// <summary>As a program does that goes on trying.</summary>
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
                // The monitor has only just begun.
            }
        }
    }
}
