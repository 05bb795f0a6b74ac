using System.Net;
using System.Net.NetworkInformation;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Monitor.Tests;

/// <summary>
/// Runs monitors as child processes on loopback, with their own CA and configuration, and provides clients for them.
/// </summary>
internal sealed class TestQuorum : IDisposable
{
    private readonly Dictionary<string, MonitorProcess> _running = [];
    private readonly Dictionary<string, GrpcChannel> _channels = [];
    private readonly Lock _channelsGate = new();
    private readonly ClusterCa _ca;

    private TestQuorum(string directory, Guid fsid, ClusterCa ca)
    {
        Directory = directory;
        Fsid = fsid;
        _ca = ca;
    }

    public string Directory { get; }

    public Guid Fsid { get; }

    public string ConfPath => Path.Combine(Directory, "cairn.conf");

    public IReadOnlyList<string> Names { get; private set; } = [];

    private string Address { get; set; } = LoopbackAddress.Reserve();

    public static TestQuorum Create(int count, string options = "")
    {
        if (count > 1)
        {
            ClusterLimit.RecordStart();
        }

        string directory = System.IO.Directory.CreateTempSubdirectory("cairn-mon-test-").FullName;
        string tls = Path.Combine(directory, "tls");
        Guid fsid = Guid.NewGuid();
        ClusterCa ca = ClusterCa.Create(tls, fsid, TimeProvider.System);
        TestQuorum quorum = new(directory, fsid, ca)
        {
            Names = [.. Enumerable.Range(0, count).Select(i => $"{(char)('a' + i)}")],
        };
        ca.Issue(tls, EntityName.Client("admin"), TimeProvider.System);
        using StringWriter conf = new();
        conf.WriteLine($"[global]\nfsid = {fsid}");
        foreach (string setting in Timers.With([options, "mon_client_timeout=4m"]))
        {
            conf.WriteLine(setting);
        }

        foreach (string name in quorum.Names)
        {
            ca.Issue(tls, EntityName.Monitor(name), TimeProvider.System);
            conf.WriteLine(
                $"[mon.{name}]\nmon_addr = {quorum.Address}:{PortOf(name)}\nmon_raft_addr = {quorum.Address}:{PortOf(name) + 1}"
            );
        }

        File.WriteAllText(quorum.ConfPath, conf.ToString());
        return quorum;
    }

    public async Task CreateDataDirectoriesAsync()
    {
        foreach (string name in Names)
        {
            Assert.Equal((0, ""), await MkfsAsync(name, "--new-cluster"));
        }
    }

    public async Task<(int ExitCode, string Errors)> MkfsAsync(string name, params string[] options)
    {
        using MonitorProcess mkfs = MonitorProcess.Start(["mkfs", "--id", name, "--conf", ConfPath, .. options]);
        int code = await mkfs.WaitForExitAsync(Hang.Limit);
        return (code, mkfs.Errors.Trim());
    }

    public static async Task<TestQuorum> StartAsync(int count, string options = "")
    {
        TestQuorum quorum = Create(count, options);
        try
        {
            await quorum.CreateDataDirectoriesAsync();
            quorum.StartAll();
            await quorum.WaitForLeaderAsync();
            foreach (string name in quorum.Names)
            {
                // Two monitors can elect a leader before the third is listening.
                await quorum.WaitUntilListeningAsync(name);
            }

            // The leader enables the volume catalog by itself, which would otherwise add an epoch in the middle of a
            // test.
            OsdMap map = await quorum.WaitForMapAsync(quorum.Names[0]);
            while (map.VolumeFences is null)
            {
                map = await quorum.WaitForMapAsync(quorum.Names[0], atLeast: map.Epoch.Value + 1);
            }

            return quorum;
        }
        catch
        {
            quorum.Dispose(); // Otherwise its processes would run forever.
            throw;
        }
    }

    /// <summary>Moves all monitors to another IP address in the configuration file, and returns that address.</summary>
    public string ChangeAddress()
    {
        string old = Address;
        Address = LoopbackAddress.Reserve();
        File.WriteAllText(
            ConfPath,
            File.ReadAllText(ConfPath).Replace($"{old}:", $"{Address}:", StringComparison.Ordinal)
        );
        using Lock.Scope locked = _channelsGate.EnterScope();
        foreach (GrpcChannel channel in _channels.Values)
        {
            channel.Dispose();
        }

        _channels.Clear();
        return Address;
    }

    public void StartAll()
    {
        foreach (string name in Names)
        {
            Start(name);
        }
    }

    /// <param name="confPath">A configuration file to use instead of the shared one.</param>
    /// <param name="options">Options for this monitor only, as <c>NAME=VALUE</c>.</param>
    public void Start(string name, string? confPath = null, params string[] options) =>
        _running[name] = MonitorProcess.Start([
            "--id",
            name,
            "--conf",
            confPath ?? ConfPath,
            .. options.SelectMany(static o => new[] { "--set", o }),
        ]);

    /// <summary>Starts a cluster of only the first monitors. The others can join later.</summary>
    public static async Task<TestQuorum> StartSubsetAsync(int first, int count, string options = "")
    {
        TestQuorum quorum = Create(count, options);
        await quorum.CreateDataDirectoriesAsync();

        // The file is written only once. A monitor that read it during a rewrite would find it empty, and exit.
        string confPath = quorum.WriteConfigWithFirst(first);
        foreach (string name in quorum.Names.Take(first))
        {
            quorum.Start(name, confPath);
        }

        await quorum.WaitForLeaderAsync();
        foreach (string name in quorum.Names.Take(first))
        {
            await quorum.WaitUntilListeningAsync(name);
        }

        return quorum;
    }

    /// <summary>Returns a monitor's addresses from the configuration.</summary>
    public MonitorMember GetMember(string name) =>
        KnownOptions.LoadConfig(ConfPath, $"mon.{name}").InitialMembers.Single(m => m.Name == name);

    public Task<CommandResult> AddAsync(string name, bool moves = false) =>
        SubmitAsync(
            new Command
            {
                MonAdd = new MonAdd
                {
                    Name = name,
                    Address = $"{GetMember(name).Address}",
                    RaftAddress = $"{GetMember(name).RaftAddress}",
                    IsMove = moves,
                },
            }
        );

    public Task<CommandResult> RemoveAsync(string name) =>
        SubmitAsync(new Command { MonRemove = new MonRemove { Name = name } });

    /// <summary>Waits until these are the members, and all of them agree on that and have a leader.</summary>
    public async Task WaitForMembersAsync(params string[] names)
    {
        using CancellationTokenSource limit = new(Hang.Limit);
        while (true)
        {
            string? disagreement = null;
            foreach (string name in names)
            {
                string? found = await FindDisagreementAsync(name, names);
                disagreement = found ?? disagreement;
            }

            if (disagreement is null)
            {
                return;
            }

            if (limit.IsCancellationRequested)
            {
                string logs = string.Join("\n\n", names.Select(name => _running[name].Errors));
                Assert.Fail($"{string.Join(", ", names)} did not agree on the membership: {disagreement}\n{logs}");
            }

            await Task.Delay(20);
        }
    }

    /// <summary>Waits until the status that an administrator sees has a monitor in the quorum.</summary>
    public async Task WaitUntilReportedInQuorumAsync(string name)
    {
        using CancellationTokenSource limit = new(Hang.Limit);
        MonitorService.MonitorServiceClient client = GetClient(Names[0]);
        while (true)
        {
            MonStatReply stat = await client.MonStatAsync(new MonStatRequest(), cancellationToken: limit.Token);
            if (stat.Monitors.Any(monitor => monitor.Name == name && monitor.InQuorum))
            {
                return;
            }

            await Task.Delay(5, limit.Token);
        }
    }

    /// <summary>Returns null if a monitor has a leader and exactly these members, and otherwise its answer.</summary>
    private async Task<string?> FindDisagreementAsync(string name, string[] members)
    {
        try
        {
            ProbeReply reply = await GetClient(name)
                .ProbeAsync(new ProbeRequest(), deadline: DateTime.UtcNow.AddSeconds(1));
            bool agrees =
                reply.HasLeader
                && !reply.IsNew
                && reply.Monitors.Members.Select(static m => m.Name).SequenceEqual(members);
            return agrees ? null : $"{name}: {reply}";
        }
        catch (RpcException e)
        {
            return $"{name}: {e.Status}";
        }
    }

    /// <summary>Writes a configuration file that lists only the first monitors.</summary>
    public string WriteConfigWithFirst(int monitors)
    {
        string path = Path.Combine(Directory, $"{monitors}.conf");
        string text = File.ReadAllText(ConfPath);
        if (monitors < Names.Count)
        {
            int firstOmitted = text.IndexOf($"[mon.{Names[monitors]}]", StringComparison.Ordinal);
            text = text[..firstOmitted];
        }

        File.WriteAllText(path, text);
        return path;
    }

    /// <summary>Writes a configuration file that omits this monitor.</summary>
    public string WriteConfigWithout(string name)
    {
        string path = Path.Combine(Directory, $"without-{name}.conf");
        string[] sections = File.ReadAllText(ConfPath).Split("\n[");
        IEnumerable<string> kept = sections.Where(section =>
            !section.StartsWith($"mon.{name}]", StringComparison.Ordinal)
        );
        File.WriteAllText(path, string.Join("\n[", kept));
        return path;
    }

    public void Kill(string name)
    {
        _running.Remove(name, out MonitorProcess? process);
        process!.Dispose();
    }

    /// <summary>
    /// Sends SIGKILL and does nothing else, so it can be called for several monitors concurrently. Restart the monitor
    /// afterward.
    /// </summary>
    public void KillHard(string name) => _running[name].Kill();

    public MonitorProcess GetProcess(string name) => _running[name];

    /// <summary>Waits until a starting monitor is listening.</summary>
    public Task WaitUntilListeningAsync(string name) =>
        _running[name].WaitForLogAsync(" is listening on ").WaitAsync(Hang.Limit);

    public string GetDataDirectory(string name) => Path.Combine(Directory, $"mon.{name}");

    /// <summary>Returns a client for one monitor.</summary>
    public MonitorService.MonitorServiceClient GetClient(string name, string entity = "client.admin")
    {
        using Lock.Scope locked = _channelsGate.EnterScope();
        string key = $"{name}/{entity}";
        if (!_channels.TryGetValue(key, out GrpcChannel? channel))
        {
            EntityName entityName = EntityName.Parse(entity);
            string tls = Path.Combine(Directory, "tls");
            if (!File.Exists(Path.Combine(tls, $"{entity}.crt")))
            {
                _ca.Issue(tls, entityName, TimeProvider.System);
            }

            channel = GrpcChannelFactory.Create(
                new HostPort(Address, PortOf(name)),
                EntityIdentity.Load(tls, entityName),
                EntityType.Monitor
            );
            _channels[key] = channel;
        }

        return new MonitorService.MonitorServiceClient(channel);
    }

    /// <summary>
    /// Waits until a running monitor reports a leader that has created the cluster map, and returns the leader's name.
    /// </summary>
    public async Task<string> WaitForLeaderAsync()
    {
        using CancellationTokenSource limit = new(Hang.Limit);
        while (true)
        {
            foreach (string name in _running.Keys)
            {
                try
                {
                    MonStatReply stat = await GetClient(name)
                        .MonStatAsync(new MonStatRequest(), deadline: DateTime.UtcNow.AddSeconds(1));
                    if (_running.ContainsKey(stat.Leader) && stat.Epoch > 0)
                    {
                        return stat.Leader;
                    }
                }
                catch (RpcException)
                {
                    // The monitor is not up yet.
                }
            }

            if (limit.IsCancellationRequested)
            {
                Assert.Fail($"the monitors have not elected a leader:\n{GetLogTails()}");
            }

            await Task.Delay(20);
        }
    }

    /// <summary>
    /// Waits until no monitor is connected to the leader, and returns the monitor status. An election leaves
    /// connections open for a while.
    /// </summary>
    public async Task<MonStatReply> WaitForUnconnectedLeaderAsync()
    {
        using CancellationTokenSource limit = new(Hang.Limit);
        while (true)
        {
            MonStatReply stat = await GetClient("a").MonStatAsync(new MonStatRequest(), cancellationToken: limit.Token);
            if (stat.Leader.Length > 0 && !IsLeaderConnectedTo(stat))
            {
                return stat;
            }

            await Task.Delay(20, limit.Token);
        }
    }

    public static bool IsLeaderConnectedTo(MonStatReply stat)
    {
        IPEndPoint leader = IPEndPoint.Parse(stat.Monitors.Single(m => m.Name == stat.Leader).RaftAddress);
        return IPGlobalProperties
            .GetIPGlobalProperties()
            .GetActiveTcpConnections()
            .Any(c =>
                c.State == TcpState.Established
                && c.RemoteEndPoint.Port == leader.Port
                && c.RemoteEndPoint.Address.MapToIPv4().Equals(leader.Address)
            );
    }

    private string GetLogTails() =>
        string.Join(
            '\n',
            _running.Select(static m => $"mon.{m.Key}:\n{string.Join('\n', m.Value.Errors.Split('\n').TakeLast(12))}")
        );

    /// <summary>Submits a command, retrying on each monitor in turn until one replies.</summary>
    public async Task<CommandResult> SubmitAsync(Command command, CancellationToken cancellationToken = default)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        limit.CancelAfter(Hang.Limit);
        command = WithId(command);
        RpcException? last = null;
        for (int i = 0; ; i++)
        {
            try
            {
                return await GetClient(Names[i % Names.Count])
                    .SubmitCommandAsync(command, cancellationToken: limit.Token);
            }
            catch (RpcException e) when (e.StatusCode == StatusCode.Unavailable)
            {
                last = e;
                await Task.Delay(20, CancellationToken.None);
            }
            catch (RpcException) when (limit.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
            {
                throw new TimeoutException(
                    $"no monitor accepted the command; last error: {last?.Status.Detail}\n{GetLogTails()}"
                );
            }
        }
    }

    public static Command WithId(Command command)
    {
        Command copy = command.Clone();
        if (copy.Id.IsEmpty)
        {
            copy.Id = ByteString.CopyFrom(Guid.NewGuid().ToByteArray(bigEndian: true));
        }

        return copy;
    }

    public static Command CreateOsd(Guid uuid) =>
        new() { OsdCreate = new OsdCreate { Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)) } };

    /// <summary>Creates an OSD and boots it on its own host, as its process would.</summary>
    public async Task<uint> BootOsdAsync(int id, ulong incarnation = 1)
    {
        Guid uuid = GetUuid(id);
        CommandResult created = await SubmitAsync(CreateOsd(uuid));
        Assert.Equal(id, created.Osd);
        OsdBootReply reply = await GetClient(Names[0], $"osd.{id}").OsdBootAsync(CreateBootRequest(id, incarnation));
        return reply.Epoch;
    }

    public OsdBootRequest CreateBootRequest(int id, ulong incarnation) =>
        new()
        {
            Osd = id,
            Fsid = ByteString.CopyFrom(Fsid.ToByteArray(bigEndian: true)),
            Uuid = ByteString.CopyFrom(GetUuid(id).ToByteArray(bigEndian: true)),
            DataAddress = $"{Address}:{7000 + id}",
            HeartbeatAddress = $"{Address}:{7000 + id}",
            AdminAddress = $"{Address}:{8000 + id}",
            Incarnation = incarnation,
            FeatureLevel = FeatureLevel.Latest,
            UpdateCrush = true,
            CrushWeight = 1,
            Location =
            {
                new CrushLocation { Type = "host", Name = $"host{id}" },
                new CrushLocation { Type = "root", Name = "default" },
            },
        };

    /// <summary>Waits until a monitor has a map of this epoch or later, and returns its latest map.</summary>
    public Task<OsdMap> WaitForMapAsync(string name, uint atLeast = 0) =>
        WaitForMapAsync(name, map => map.Epoch.Value >= atLeast);

    /// <summary>Waits until a monitor's latest map meets a condition, and returns that map.</summary>
    public async Task<OsdMap> WaitForMapAsync(string name, Func<OsdMap, bool> condition)
    {
        await WaitUntilListeningAsync(name);
        DateTime deadline = DateTime.UtcNow + Hang.Limit;
        while (true)
        {
            try
            {
                return await SubscribeUntilAsync(name, condition, deadline);
            }
            catch (RpcException e) when (e.Status.Detail.Contains("out of quorum", StringComparison.Ordinal))
            {
                // A monitor ends its subscriptions every few seconds while it has no leader. A real client subscribes
                // again, too.
            }
        }
    }

    private async Task<OsdMap> SubscribeUntilAsync(string name, Func<OsdMap, bool> condition, DateTime deadline)
    {
        using AsyncServerStreamingCall<MapUpdate> maps = GetClient(name)
            .SubscribeMaps(new SubscribeMapsRequest(), deadline: deadline);
        OsdMap? map = null;
        while (map is null || !condition(map))
        {
            Assert.True(await maps.ResponseStream.MoveNext(CancellationToken.None));
            MapUpdate update = maps.ResponseStream.Current;
            if (!update.Full.IsEmpty)
            {
                map = OsdMap.Decode(update.Full.Span);
            }

            foreach (ByteString incremental in update.Incrementals)
            {
                map = map!.Apply(OsdMapIncremental.Decode(incremental.Span));
            }
        }

        return map;
    }

    public void Dispose()
    {
        foreach (MonitorProcess process in _running.Values)
        {
            process.Dispose();
        }

        foreach (GrpcChannel channel in _channels.Values)
        {
            channel.Dispose();
        }

        _ca.Dispose();
        System.IO.Directory.Delete(Directory, recursive: true);
    }

    /// <summary>A monitor's gRPC port. Raft uses the next one.</summary>
    public static int PortOf(string name) => 23300 + (2 * (name[0] - 'a'));

    private static Guid GetUuid(int id) => new(id + 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1);
}
