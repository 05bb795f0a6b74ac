using System.Diagnostics;
using Cairn.Nbd.Serving;
using Cairn.Volumes;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Nbd.Tests.Serving;

public sealed class WriterAdmissionPolicyTests : IDisposable
{
    private static readonly TimeSpan Limit = VolumeTestContext.Limit;
    private static readonly TimeSpan? Old = ClientProcess.OwnStartTime;
    private static readonly TimeSpan? New = ClientProcess.OwnStartTime + TimeSpan.FromDays(1);

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-");

    /// <summary>Stands for a second guest, since only running processes are recorded.</summary>
    private readonly Process _other = Process.Start(new ProcessStartInfo("cat") { RedirectStandardInput = true })!;

    public void Dispose()
    {
        _other.StandardInput.Close();
        _other.WaitForExit();
        _other.Dispose();
        _directory.Delete(recursive: true);
    }

    /// <param name="wasTakenOver">Whether other clients have written since a client of this server did.</param>
    /// <param name="isLocked">Whether they still own the lock.</param>
    /// <param name="client">
    /// -1 if the client is older than this server, 1 if it is newer, and 0 if that is unknown.
    /// </param>
    [Theory]
    [InlineData(false, true, -1, true)] // It never had the volume through this server, so its first write acquires the lock.
    [InlineData(true, true, -1, false)]
    [InlineData(true, true, 1, true)] // A virtual machine that returns to this host after it crashed.
    [InlineData(true, true, 0, false)]
    [InlineData(true, false, -1, false)] // Its view is stale, even though no other client is writing now.
    [InlineData(true, false, 1, true)]
    [InlineData(true, false, 0, false)] // It may be a client that hung.
    [InlineData(false, false, 0, true)]
    public async Task A_reconnecting_client_cannot_reclaim_the_lock_after_a_takeover(
        bool wasTakenOver,
        bool isLocked,
        int client,
        bool mayWrite
    )
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        await world.TakeOverAsync(wasTakenOver ? "here" : "elsewhere");
        Volume other = await world.TakeOverAsync("there");
        if (!isLocked)
        {
            await other.DisposeAsync();
        }

        WriterAdmissionPolicy writerAdmissionPolicy = new("here", new LocalWriterRegistry());
        TimeSpan? started = client switch
        {
            < 0 => Old,
            > 0 => New,
            _ => null,
        };
        VolumeClient volumeClient = writerAdmissionPolicy.Register(volume, () => started);
        Assert.Equal(
            mayWrite,
            await Record.ExceptionAsync(() => writerAdmissionPolicy.AdmitAsync(volumeClient).WaitAsync(Limit))
                is not VolumeLockException
        );
        Assert.Equal(mayWrite, world.Pool.GetLockOwners(volume.Info).Any(o => o.ClientId == world.Client.Id));
    }

    /// <summary>It migrated here after the takeover, and the server was restarted before its first write.</summary>
    [Fact]
    public async Task A_client_that_has_never_written_may_acquire_the_lock_although_it_is_older_than_the_server()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        await world.TakeOverAsync("here");
        await world.TakeOverAsync("there");
        Assert.True(await new Server(_directory).TryWriteAsync(volume, Environment.ProcessId));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(2)] // The second break erases the record of the first.
    public async Task A_known_writer_resumes_only_if_its_lock_is_intact(int breaks)
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        await world.TakeOverAsync("here");
        for (int i = 0; i < breaks; i++)
        {
            await world.Pool.BreakLockAsync("v").WaitAsync(Limit);
        }

        Assert.Equal(
            breaks == 0,
            await new Server(_directory).TryWriteAsync(volume, Environment.ProcessId, ClientRole.Writer)
        );
    }

    /// <summary>The first guest hung while it was reconnecting, so that nothing held the lock for it.</summary>
    [Theory]
    [InlineData(false, false)]
    [InlineData(false, true)]
    [InlineData(true, false)] // Breaking the lock erased the monitors' record of the takeover.
    public async Task A_new_writer_displaces_an_absent_writer_of_the_same_endpoint_permanently(
        bool wasTakenOver,
        bool isStrict
    )
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        await world.TakeOverAsync("here");
        new Server(_directory).Connect(volume, _other.Id, ClientRole.Writer);
        if (wasTakenOver)
        {
            await (await world.TakeOverAsync("there")).DisposeAsync();
            await world.Pool.BreakLockAsync("v").WaitAsync(Limit);
        }

        await world.Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = isStrict }).WaitAsync(Limit);
        await using Volume served = await world.Pool.OpenAsync(
            "v",
            "",
            VolumeMode.Write,
            new() { Endpoint = "here" },
            default
        );
        Assert.True(await new Server(_directory).TryWriteAsync(served, Environment.ProcessId));

        Server next = new(_directory);
        Assert.False(await next.TryWriteAsync(served, _other.Id));
        Assert.True(await next.TryWriteAsync(served, Environment.ProcessId));
    }

    /// <summary>A live migration within one host.</summary>
    [Fact]
    public async Task Clients_that_write_side_by_side_both_resume_after_a_restart()
    {
        await using VolumeTestContext world = new();
        await (await world.CreateAsync(1 << 20)).DisposeAsync();
        await using Volume served = await world.Pool.OpenAsync(
            "v",
            "",
            VolumeMode.Write,
            new() { Endpoint = "here" },
            default
        );
        for (int i = 0; i < 2; i++)
        {
            Server server = new(_directory);
            Assert.True(await server.TryWriteAsync(served, _other.Id));
            Assert.True(await server.TryWriteAsync(served, Environment.ProcessId));
        }
    }

    /// <param name="isStillConnected">Whether its old connection is still open when it reconnects.</param>
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_client_that_had_the_volume_open_when_the_lock_was_lost_is_rejected_but_others_may_write(
        bool isStillConnected
    )
    {
        await using VolumeTestContext world = new();
        WriterAdmissionPolicy writerAdmissionPolicy = new("here", new LocalWriterRegistry());
        await using Volume lost = await world.CreateAsync(1 << 20);
        VolumeClient staleClient = writerAdmissionPolicy.Register(lost, static () => New);
        VolumeClient cleanClient = writerAdmissionPolicy.Register(lost, static () => New + TimeSpan.FromHours(1));
        await writerAdmissionPolicy.AdmitAsync(staleClient).WaitAsync(Limit);
        await world.TakeOverAsync();
        await lost.Lost.WaitAsync(Limit);
        writerAdmissionPolicy.Unregister(cleanClient, disconnectedCleanly: true);
        if (!isStillConnected)
        {
            writerAdmissionPolicy.Unregister(staleClient, disconnectedCleanly: false);
        }

        await using Volume volume = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        VolumeClient again = writerAdmissionPolicy.Register(volume, static () => New);
        await Assert.ThrowsAsync<VolumeLockException>(() => writerAdmissionPolicy.AdmitAsync(again).WaitAsync(Limit));
        // One client predates the loss but never had the volume open, and the other disconnected cleanly.
        await writerAdmissionPolicy
            .AdmitAsync(writerAdmissionPolicy.Register(volume, static () => New - TimeSpan.FromHours(1)))
            .WaitAsync(Limit);
        await writerAdmissionPolicy
            .AdmitAsync(writerAdmissionPolicy.Register(volume, static () => New + TimeSpan.FromHours(1)))
            .WaitAsync(Limit);
    }

    [Fact]
    public async Task A_process_whose_handle_was_invalidated_may_write_after_it_opens_the_volume_again()
    {
        await using VolumeTestContext world = new();
        WriterAdmissionPolicy policy = new("here", new LocalWriterRegistry());
        await using Volume old = await world.CreateAsync(1 << 20);
        await policy.AdmitAsync(policy.Register(old, static () => New)).WaitAsync(Limit);
        await world.Pool.ResizeAsync("v", 1 << 19, allowShrink: true, force: true).WaitAsync(Limit);
        await Assert.ThrowsAsync<VolumeException>(() => old.RefreshAsync());

        await using Volume volume = await world.Pool.OpenAsync("v").WaitAsync(Limit);
        await policy.AdmitAsync(policy.Register(volume, static () => New)).WaitAsync(Limit);
    }

    [Fact]
    public async Task A_volume_is_written_either_by_NBD_clients_or_by_an_attached_device()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        LocalWriterRegistry writers = new();
        WriterAdmissionPolicy writerAdmissionPolicy = new("here", writers);
        VolumeClient client = writerAdmissionPolicy.Register(volume, static () => New);
        object device = new();
        Assert.True(writers.TryAddDevice(device, client.VolumeId));
        VolumeLockException error = await Assert.ThrowsAsync<VolumeLockException>(() =>
            writerAdmissionPolicy.AdmitAsync(client).WaitAsync(Limit)
        );
        ErrorAssert.Is(ErrorCode.VolumeAttached, error, "cairn volume detach");
        writers.RemoveDevice(device);
        await writerAdmissionPolicy.AdmitAsync(client).WaitAsync(Limit);
        Assert.False(writers.TryAddDevice(device, client.VolumeId));
        writerAdmissionPolicy.Unregister(client, disconnectedCleanly: true);
        Assert.True(writers.TryAddDevice(device, client.VolumeId));
    }

    /// <summary>To the monitors, all clients of a server are one writer.</summary>
    [Fact]
    public async Task A_strict_lock_also_refuses_a_second_process_on_the_same_host()
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        await world.Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true }).WaitAsync(Limit);
        WriterAdmissionPolicy policy = new("here", new LocalWriterRegistry());
        VolumeClient exited = policy.Register(volume, static () => Old);
        ExportBinding binding = new Export(volume).Bind(
            new ProcessIdentity(Environment.ProcessId, TimeSpan.Zero),
            "data/v"
        );
        exited.Record = (new Server(_directory).Registry, binding);
        exited.IsProxy = true;
        await policy.AdmitAsync(exited).WaitAsync(Limit);
        await policy.AdmitAsync(policy.Register(volume, static () => New)).WaitAsync(Limit);
        await policy.AdmitAsync(policy.Register(volume, static () => New)).WaitAsync(Limit); // Its second connection.

        VolumeClient second = policy.Register(volume, static () => New + TimeSpan.FromHours(1));
        ErrorAssert.Is(
            ErrorCode.VolumeInUse,
            await Assert.ThrowsAsync<VolumeLockException>(() => policy.AdmitAsync(second).WaitAsync(Limit))
        );
    }

    [Theory]
    [InlineData("client.a 10.0.0.1", "client.b 10.0.0.2", false)]
    [InlineData("pid 10", "pid 11", true)] // They started in the same clock tick.
    public async Task A_strict_lock_distinguishes_the_clients_of_one_server(string first, string second, bool isLocal)
    {
        await using VolumeTestContext world = new();
        await using Volume volume = await world.CreateAsync(1 << 20);
        await world.Pool.UpdateAsync("v", new VolumeSettings { HasStrictLock = true }).WaitAsync(Limit);
        WriterAdmissionPolicy policy = new("here", new LocalWriterRegistry());
        Task AdmitAsync(string peer) =>
            policy.AdmitAsync(policy.Register(volume, () => isLocal ? New : null, peer)).WaitAsync(Limit);
        await AdmitAsync(first);
        await AdmitAsync(first); // Its second connection.
        ErrorAssert.Is(ErrorCode.VolumeInUse, await Assert.ThrowsAsync<VolumeLockException>(() => AdmitAsync(second)));
    }

    [Theory]
    [InlineData("vms/db", "vms/db", false)]
    [InlineData("vms/db:shared", "vms/db", true)]
    [InlineData("vms", null, false)]
    [InlineData("/db", null, false)]
    [InlineData(":shared", null, false)]
    public void An_export_name_is_a_volume_with_an_optional_shared_suffix(string name, string? volume, bool isShared)
    {
        ExportName? parsed = ExportName.Parse(name);
        Assert.Equal((volume, isShared), (parsed?.ToString(), parsed?.IsShared ?? false));
    }

    /// <summary>A server at the endpoint "here", which inherits the clients of the previous one.</summary>
    private sealed class Server
    {
        private readonly WriterAdmissionPolicy _policy = new("here", new LocalWriterRegistry());

        public Server(DirectoryInfo directory) =>
            Registry = _policy.OpenRegistry(Path.Combine(directory.FullName, "socket"), NullLogger.Instance);

        public ReconnectRegistry Registry { get; }

        public VolumeClient Connect(Volume volume, int process, ClientRole role)
        {
            ExportBinding binding = new Export(volume).Bind(ClientProcess.Identify(process)!.Value, "data/v") with
            {
                Role = role,
            };
            Registry.Add(binding);
            VolumeClient client = _policy.Register(volume, static () => Old, PeerName.OfProcess(process));
            client.Record = (Registry, binding);
            return client;
        }

        public async Task<bool> TryWriteAsync(Volume volume, int process, ClientRole role = ClientRole.Reader)
        {
            try
            {
                await _policy.AdmitAsync(Connect(volume, process, role)).WaitAsync(Limit);
                return true;
            }
            catch (VolumeLockException)
            {
                return false;
            }
        }
    }
}
