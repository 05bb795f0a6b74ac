using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Monitor.Tests;

public sealed class AuthTests
{
    private static readonly Command NoOut = new() { ChangeFlags = new ChangeFlags { Set = { "noout" } } };

    [Fact]
    public async Task A_client_does_not_get_the_result_of_another_client_with_the_same_command_ID()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        string leader = await quorum.WaitForLeaderAsync();
        await quorum.SubmitAsync(
            new Command
            {
                AuthAdd = new AuthAdd
                {
                    Entity = "client.ops",
                    Caps = new() { Mon = "allow rw" },
                },
            }
        );
        Command first = TestQuorum.WithId(TestQuorum.CreateOsd(Guid.NewGuid()));
        Command second = new(TestQuorum.CreateOsd(Guid.NewGuid())) { Id = first.Id };

        Assert.Equal(0, (await quorum.SubmitAsync(first)).Osd);
        Assert.Equal(1, (await quorum.GetClient(leader, "client.ops").SubmitCommandAsync(second)).Osd);
    }

    [Fact]
    public async Task A_client_is_renewed_during_a_CA_rotation_only_if_that_can_be_recorded()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(2);
        string tls = Path.Combine(quorum.Directory, "tls");
        using EntityIdentity client = EntityIdentity.Load(tls, EntityName.Client("admin"));
        HostPort[] monitors = [quorum.GetMember("a").Address];
        await StartCaRotationAsync(quorum, tls);
        await quorum.WaitForMapAsync("a", static map => map.Revocations.TrustedCas is not null);

        quorum.Kill("b");
        MonitorException failure = await Assert.ThrowsAsync<MonitorException>(() =>
            CertificateClient.RenewAsync(client, monitors, default)
        );

        Assert.Equal(StatusCode.Unavailable, failure.Status);
        Assert.Single(client.TrustedCas.All);
    }

    private static async Task StartCaRotationAsync(TestQuorum quorum, string tls)
    {
        using ClusterCa current = ClusterCa.Open(tls);
        using ClusterCa next = ClusterCa.CreateSuccessor(tls, quorum.Fsid, number: 1, TimeProvider.System);
        Maps.Wire.TrustedCaList list = new()
        {
            Version = 1,
            Current = ByteString.CopyFrom(current.Certificate.RawData),
            Next = ByteString.CopyFrom(next.Certificate.RawData),
        };
        list.Signature = current.Sign(list);
        AuthSetTrustedCas step = new() { TrustedCas = list };
        CommandResult result = await quorum.SubmitAsync(new Command { AuthSetTrustedCas = step });
        Assert.Equal(CommandStatus.Ok, result.Status);
    }

    [Fact]
    public async Task Capability_changes_take_effect_immediately_on_every_monitor()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(n => n != leader);

        string refused = await GetDenialAsync(() =>
            quorum.GetClient(follower, "client.ops").StatusAsync(new StatusRequest())
        );
        ErrorAssert.Mentions(refused, "client.ops", "''", "'allow r'");
        using AsyncServerStreamingCall<MapUpdate> maps = quorum
            .GetClient(leader, "client.ops")
            .SubscribeMaps(new SubscribeMapsRequest());
        RpcException noMaps = await Assert.ThrowsAsync<RpcException>(() =>
            maps.ResponseStream.MoveNext(CancellationToken.None)
        );
        Assert.Equal(StatusCode.PermissionDenied, noMaps.StatusCode);

        await RunAsync(
            quorum,
            leader,
            new Command
            {
                AuthAdd = new AuthAdd
                {
                    Entity = "client.ops",
                    Caps = new Capabilities { Mon = "allow r" },
                },
            }
        );
        foreach (string name in quorum.Names)
        {
            await quorum.GetClient(name, "client.ops").StatusAsync(new StatusRequest());
            await quorum.GetClient(name, "client.ops").GetMapsAsync(new GetMapsRequest());
        }

        refused = await GetDenialAsync(() =>
            quorum.GetClient(follower, "client.ops").SubmitCommandAsync(TestQuorum.WithId(NoOut))
        );
        ErrorAssert.Mentions(refused, "client.ops", "'allow r'", "'allow rw'");

        await RunAsync(
            quorum,
            leader,
            new Command
            {
                AuthCaps = new AuthCaps
                {
                    Entity = "client.ops",
                    Caps = new Capabilities { Mon = "allow rw" },
                },
            }
        );
        await RunAsync(quorum, follower, NoOut, "client.ops");
        Command escalation = new()
        {
            AuthCaps = new AuthCaps
            {
                Entity = "client.ops",
                Caps = new Capabilities { Mon = "allow *" },
            },
        };
        refused = await GetDenialAsync(() =>
            quorum.GetClient(follower, "client.ops").SubmitCommandAsync(TestQuorum.WithId(escalation))
        );
        ErrorAssert.Mentions(refused, "client.ops", "'allow rw'", "'allow *'");
    }

    [Fact]
    public async Task A_gateway_gets_the_rights_of_its_user_through_any_monitor_and_both_are_logged()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(2);
        string leader = await quorum.WaitForLeaderAsync();
        foreach (
            (string entity, string caps) in ((string, string)[])
                [
                    ("gw", "allow rw, profile gateway user=client.web-*"),
                    ("web-op", "profile operator"),
                    ("web-view", "profile viewer"),
                ]
        )
        {
            await RunAsync(
                quorum,
                leader,
                new Command
                {
                    AuthAdd = new()
                    {
                        Entity = $"client.{entity}",
                        Caps = new() { Mon = caps },
                    },
                }
            );
        }

        MonitorService.MonitorServiceClient gateway = quorum.GetClient(
            quorum.Names.First(n => n != leader),
            "client.gw"
        );
        AsyncUnaryCall<CommandResult> SubmitAs(string user) =>
            gateway.SubmitCommandAsync(TestQuorum.WithId(NoOut), default(CallOptions).ForUser(new GatewayUser(user)));

        ErrorAssert.Mentions(await GetDenialAsync(() => SubmitAs("client.web-view")), "client.web-view", "'allow rw'");
        ErrorAssert.Mentions(await GetDenialAsync(() => SubmitAs("client.admin")), "profile gateway user=client.admin");
        await GetDenialAsync(() =>
            gateway.BackupAsync(new BackupRequest(), default(CallOptions).ForUser(new GatewayUser("client.web-view")))
        );
        Assert.Equal(CommandStatus.Ok, (await SubmitAs("client.web-op")).Status);
        using AsyncServerStreamingCall<ClusterRecord> log = gateway.ReadLog(
            new RecordFilter { Sender = "client.web-op" }
        );
        Assert.True(await log.ResponseStream.MoveNext());
        Assert.Equal("client.gw", log.ResponseStream.Current.Command.Via);
    }

    [Fact]
    public async Task A_gateway_is_refused_once_the_login_key_of_its_user_has_been_revoked()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string leader = await quorum.WaitForLeaderAsync();
        string follower = quorum.Names.First(name => name != leader);
        await RunAsync(quorum, leader, Add("client.gw", "profile gateway user=client.alice"));
        await RunAsync(quorum, leader, Add("client.alice", "profile operator"));
        GatewayUser user = new("client.alice", new Credential(EntityName.Client("alice"), Generation: 0, KeyId: 7));
        AsyncUnaryCall<CommandResult> Submit(string monitor) =>
            quorum
                .GetClient(monitor, "client.gw")
                .SubmitCommandAsync(TestQuorum.WithId(NoOut), default(CallOptions).ForUser(user));
        Assert.Equal(CommandStatus.Ok, (await Submit(follower)).Status);

        await RunAsync(
            quorum,
            leader,
            new Command
            {
                AuthRevoke = new() { Entity = "client.alice", Confirm = true },
            }
        );

        ErrorAssert.Mentions(await GetDenialAsync(() => Submit(follower)), "client.alice", "revoked");
        ErrorAssert.Mentions(await GetDenialAsync(() => Submit(leader)), "client.alice", "revoked");

        static Command Add(string entity, string caps) =>
            new()
            {
                AuthAdd = new()
                {
                    Entity = entity,
                    Caps = new() { Mon = caps },
                },
            };
    }

    [Fact]
    public async Task The_revocation_of_a_monitors_key_names_the_monitors_that_have_not_learned_of_it()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(3);
        string leader = await quorum.WaitForLeaderAsync();
        await quorum.WaitForMembersAsync("a", "b", "c");
        string absent = quorum.Names.First(name => name != leader);
        quorum.Kill(absent);

        CommandResult ofClient = await quorum.SubmitAsync(Revoke("client.stolen"));
        CommandResult ofMonitor = await quorum.SubmitAsync(Revoke("mon.stolen"));

        Assert.DoesNotContain("cairn mon rm", ofClient.Message, StringComparison.Ordinal);
        Assert.Contains($"cairn mon rm {absent}", ofMonitor.Message, StringComparison.Ordinal);

        static Command Revoke(string entity) =>
            new()
            {
                AuthRevoke = new() { Entity = entity, Confirm = true },
            };
    }

    [Fact]
    public async Task A_gateway_grants_rights_for_an_administrator_only_with_a_capability_that_names_it()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        string leader = await quorum.WaitForLeaderAsync();
        await RunAsync(quorum, leader, AddClient("client.plain", ""));
        await RunAsync(quorum, leader, AddClient("client.wild", ", profile gateway-admin user=client.*"));
        await RunAsync(quorum, leader, AddClient("client.named", ", profile gateway-admin user=client.admin"));
        Command grant = AddClient("client.back", "");

        ErrorAssert.Mentions(await GetDenialAsync(() => Submit("client.plain", grant)), "profile gateway-admin");
        ErrorAssert.Mentions(await GetDenialAsync(() => Submit("client.wild", grant)), "profile gateway-admin");
        Assert.Equal(CommandStatus.Ok, (await Submit("client.plain", NoOut)).Status);
        Assert.Equal(CommandStatus.Ok, (await Submit("client.named", grant)).Status);

        static Command AddClient(string entity, string otherGrants)
        {
            Capabilities caps = new() { Mon = "profile gateway user=client.admin" + otherGrants };
            AuthAdd add = new() { Entity = entity, Caps = caps };
            return new Command { AuthAdd = add };
        }

        AsyncUnaryCall<CommandResult> Submit(string gateway, Command command)
        {
            CallOptions asAdministrator = default(CallOptions).ForUser(new GatewayUser("client.admin"));
            return quorum.GetClient(leader, gateway).SubmitCommandAsync(TestQuorum.WithId(command), asAdministrator);
        }
    }

    [Fact]
    public async Task A_new_CA_and_the_token_of_a_monitor_must_be_signed_with_the_CA_key()
    {
        using TestQuorum quorum = await TestQuorum.StartAsync(1);
        using ClusterCa current = ClusterCa.Open(Path.Combine(quorum.Directory, "tls"));
        using ClusterCa other = ClusterCa.Create(
            Path.Combine(quorum.Directory, "other"),
            Guid.NewGuid(),
            TimeProvider.System
        );
        async Task<bool> TrySetAsync(ClusterCa first, ClusterCa next, ClusterCa signer)
        {
            Maps.Wire.TrustedCaList list = new()
            {
                Version = 1,
                Current = ByteString.CopyFrom(first.Certificate.RawData),
                Next = ByteString.CopyFrom(next.Certificate.RawData),
            };
            list.Signature = signer.Sign(list);
            Command command = new() { AuthSetTrustedCas = new() { TrustedCas = list } };
            return (await quorum.GetClient("a").SubmitCommandAsync(TestQuorum.WithId(command))).Status
                == CommandStatus.Ok;
        }

        Assert.False(await TrySetAsync(current, other, signer: other));
        Assert.False(await TrySetAsync(other, current, signer: other));
        Assert.True(await TrySetAsync(current, other, signer: current));

        async Task<CommandResult> CreateMonitorTokenAsync(ClusterCa? signer, string signedEntity)
        {
            Maps.Wire.JoinTokenEntry token = new() { Entity = "mon.z", TokenHash = ByteString.CopyFrom(new byte[32]) };
            AuthCreateToken create = new()
            {
                Token = token,
                DurationMs = 60_000,
                CaSignature = signer?.Sign(new Maps.Wire.JoinTokenEntry(token) { Entity = signedEntity })
                    ?? ByteString.Empty,
            };
            return await quorum.SubmitAsync(new Command { AuthCreateToken = create });
        }

        // An administrator's key alone does not yield the key of a monitor.
        Assert.Equal(ErrorCode.PermissionDenied, (await CreateMonitorTokenAsync(signer: null, "mon.z")).Code);
        Assert.Equal(ErrorCode.PermissionDenied, (await CreateMonitorTokenAsync(current, "mon.other")).Code);
        Assert.Equal(CommandStatus.Ok, (await CreateMonitorTokenAsync(current, "mon.z")).Status);

        // An administrator's key alone cannot abort the rotation either.
        Maps.Wire.TrustedCaList aborted = new()
        {
            Version = 2,
            Current = ByteString.CopyFrom(current.Certificate.RawData),
        };
        AuthSetTrustedCas abort = new() { TrustedCas = aborted, Abort = true };
        CommandResult unsigned = await quorum.SubmitAsync(new Command { AuthSetTrustedCas = abort });
        Assert.Equal(ErrorCode.CertificateUntrusted, unsigned.Code);

        aborted.Signature = current.Sign(aborted);
        CommandResult signed = await quorum.SubmitAsync(new Command { AuthSetTrustedCas = abort });
        Assert.Equal(CommandStatus.Ok, signed.Status);
    }

    private static async Task RunAsync(
        TestQuorum quorum,
        string monitor,
        Command command,
        string entity = "client.admin"
    )
    {
        CommandResult result = await quorum.GetClient(monitor, entity).SubmitCommandAsync(TestQuorum.WithId(command));
        Assert.True(result.Status == CommandStatus.Ok, result.Message);
    }

    private static async Task<string> GetDenialAsync<T>(Func<AsyncUnaryCall<T>> call)
    {
        RpcException refused = await Assert.ThrowsAsync<RpcException>(async () => await call());
        Assert.Equal(StatusCode.PermissionDenied, refused.StatusCode);
        return refused.Status.Detail;
    }
}
