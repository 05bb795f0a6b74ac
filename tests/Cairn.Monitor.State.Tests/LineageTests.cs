using System.Security.Cryptography;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Tests.Operations;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;

namespace Cairn.Monitor.State.Tests;

/// <summary>Plays the thief of a key, who tries to keep access after that key has been revoked.</summary>
public sealed class LineageTests
{
    private const string Admin = "client.admin";

    /// <summary>The temporary certificate with which a host that has the CA key connects.</summary>
    private static readonly SenderCertificate CaKey = new() { Entity = Admin, Generation = uint.MaxValue };

    private readonly World _world = World.WithOsds(3);
    private readonly SenderCertificate _admin;
    private ulong _lastId;

    public LineageTests() => _admin = Obtain(CaKey, Admin);

    [Fact]
    public void Revoking_a_key_revokes_what_it_has_obtained_through_other_clients()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate bob = AddAdministrator(_admin, "client.bob");
        SenderCertificate first = AddAdministrator(alice, "client.first");
        SenderCertificate secondKeyOfBob = Obtain(first, "client.bob");
        JoinTokenEntry token = CreateToken(secondKeyOfBob, "client.later");

        ChangeResult preview = _world.Command(new Command { AuthRevoke = new() { Entity = "client.alice" } });
        ResultAssert.Is(ErrorCode.ConfirmationRequired, preview, "client.bob, client.first");
        AssertValid(alice, first, secondKeyOfBob);

        Assert.Null(Revoke("client.alice").Code);
        AssertRevoked(alice, first, secondKeyOfBob);
        AssertValid(_admin, bob);
        ResultAssert.Is(ErrorCode.TokenInvalid, TryRedeem(token));
    }

    [Fact]
    public void Many_other_keys_do_not_hide_that_a_thief_has_obtained_one_for_a_monitor()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        for (int i = 0; i < 30; i++)
        {
            AddAdministrator(alice, $"client.decoy{i}");
        }

        Obtain(alice, "mon.z");

        ChangeResult result = Revoke("client.alice", stolenSince: 0);

        Assert.Null(result.Code);
        Assert.Contains("mon.z", result.Message);
    }

    [Fact]
    public void A_revocation_does_not_lower_a_generation_that_a_thief_has_forged()
    {
        OsdMap map = _world.Map;
        var generations = map.Revocations.Generations.SetItem("client.alice", uint.MaxValue);
        OsdMap forged = map with { Revocations = map.Revocations with { Generations = generations } };

        Assert.Equal(uint.MaxValue, KeyRevocationHandler.GetGenerationAfterRevocation(forged, "client.alice"));
    }

    [Fact]
    public void Removing_an_intermediate_client_hides_nothing()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate first = AddAdministrator(alice, "client.first");
        SenderCertificate second = AddAdministrator(first, "client.second");

        AuthRemove keepObtained = new() { Entity = "client.first", StolenSinceUnixMs = Tick() };
        Assert.Null(_world.Command(new Command { AuthRemove = keepObtained }).Code);
        AssertValid(second);

        Assert.Null(
            _world
                .Command(
                    new Command
                    {
                        AuthRemove = new() { Entity = "client.alice", Confirm = true },
                    }
                )
                .Code
        );
        AssertRevoked(second);
    }

    [Fact]
    public void Replacing_a_key_many_times_hides_nothing_and_keeps_the_lineage_short()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate key = AddAdministrator(alice, "client.first");
        for (int i = 0; i < 100; i++)
        {
            key = Redeem(CreateToken(key, "client.first", keepsExisting: false));
        }

        Assert.InRange(_world.State.Certificates.Find(key.Entity, key.KeyId)!.Lineage.Count, 1, 32);

        AuthRevokeOne revoke = new()
        {
            Entity = alice.Entity,
            KeyId = alice.KeyId,
            Confirm = true,
        };
        Assert.Null(_world.Command(new Command { AuthRevokeOne = revoke }).Code);
        AssertRevoked(key);
    }

    [Fact]
    public void A_renewal_keeps_the_lineage_and_the_generation()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        Assert.Null(Revoke("client.first").Code);
        SenderCertificate first = AddAdministrator(alice, "client.first");

        CertificateRecord forged = new()
        {
            Entity = first.Entity,
            KeyId = first.KeyId,
            Generation = 0,
        };
        Assert.Null(_world.Command(new Command { AuthRenew = new() { Certificate = forged } }).Code);

        Assert.Null(Revoke("client.alice").Code);
        AssertRevoked(first);
    }

    [Fact]
    public void A_certificate_beyond_the_limit_of_its_entity_has_a_lineage()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        for (int i = 0; i < 1000; i++)
        {
            Obtain(_admin, "client.web");
        }

        CreateToken(alice, "client.web", keepsExisting: false);
        SenderCertificate beyondLimit = Obtain(alice, "client.web");

        Assert.Null(Revoke("client.alice").Code);
        AssertRevoked(beyondLimit);
    }

    [Fact]
    public void Only_the_CA_key_registers_a_certificate_without_a_token()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        CertificateRecord ofOther = new() { Entity = Admin, KeyId = _admin.KeyId };
        Command claim = new()
        {
            AuthIssue = new() { Certificate = ofOther, KeepExisting = true },
        };

        ResultAssert.Is(ErrorCode.Refused, Send(new Sender { Certificate = alice }, claim), "CA key");
    }

    [Fact]
    public void A_record_without_a_key_ID_does_not_lock_out_the_CA_key()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        JoinTokenEntry token = CreateToken(alice, Admin);
        AuthRedeemToken redeem = new()
        {
            TokenHash = token.TokenHash,
            Entity = Admin,
            Certificate = new(),
        };
        Assert.Null(_world.Command(new Command { AuthRedeemToken = redeem }).Code);

        Assert.Null(Revoke("client.alice").Code);

        AssertValid(CaKey);
    }

    [Fact]
    public void A_full_list_of_revoked_keys_does_not_widen_a_lockout()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate ofThief = Obtain(alice, Admin);
        RevocationList revocations = _world.Map.Revocations;
        IEnumerable<(string, ulong)> filler = Enumerable.Range(1, 10_000).Select(static id => ("client.x", (ulong)id));
        revocations = revocations with { Keys = revocations.Keys.Union(filler) };
        _world.State = _world.State with { Map = _world.Map with { Revocations = revocations } };

        Assert.Null(Revoke("client.alice").Code);

        AssertRevoked(ofThief);
        AssertValid(_admin);
    }

    [Fact]
    public void The_keys_of_a_volume_host_take_one_entry_in_the_map_unless_one_of_them_stays_valid()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        foreach (string host in (string[])["client.planted", "client.shared"])
        {
            Capabilities caps = new() { Mon = "profile volume-host", Osd = "profile volume-host" };
            AuthAdd add = new() { Entity = host, Caps = caps };
            Assert.Null(_world.Command(new Command { AuthAdd = add }).Code);
        }

        SenderCertificate[] planted = [.. Enumerable.Range(0, 50).Select(_ => Obtain(alice, "client.planted"))];
        SenderCertificate ofThief = Obtain(alice, "client.shared");
        SenderCertificate ofOwner = Obtain(_admin, "client.shared");

        Assert.Null(Revoke("client.alice").Code);

        AssertRevoked([.. planted, ofThief]);
        AssertValid(ofOwner);
        Assert.Equal([("client.shared", ofThief.KeyId)], _world.Map.Revocations.Keys);
    }

    [Fact]
    public void A_revocation_names_the_join_tokens_that_it_removes()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate bob = AddAdministrator(alice, "client.bob");
        CreateToken(bob, "client.pending");

        Assert.Contains("join tokens for client.pending", Revoke("client.alice").Message);
    }

    [Fact]
    public void Only_an_administrator_reports_a_theft_with_a_token()
    {
        AddClient("client.host9", "profile osd-host");
        SenderCertificate host = Obtain(_admin, "client.host9");
        Command command = CreateTokenCommand("osd.7", keepsExisting: false);
        command.AuthCreateToken.Token.StolenSinceUnixMs = 0;

        ResultAssert.Is(ErrorCode.PermissionDenied, Send(new Sender { Certificate = host }, command));
    }

    [Fact]
    public void Retiring_a_key_that_has_obtained_its_successor_needs_a_time()
    {
        SenderCertificate successor = Obtain(_admin, Admin);
        AuthRevokeOne revoke = new()
        {
            Entity = Admin,
            KeyId = _admin.KeyId,
            Confirm = true,
        };
        ResultAssert.Is(
            ErrorCode.ConfirmationRequired,
            _world.Command(new Command { AuthRevokeOne = revoke }),
            "--since"
        );

        revoke.StolenSinceUnixMs = Tick();
        Assert.Null(_world.Command(new Command { AuthRevokeOne = revoke }).Code);
        AssertRevoked(_admin);
        AssertValid(successor);
    }

    [Fact]
    public void A_command_that_is_committed_after_the_revocation_obtains_nothing()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        Assert.Null(Revoke("client.alice").Code);

        Command inFlight = CreateTokenCommand("client.first", keepsExisting: true);
        ResultAssert.Is(ErrorCode.CertificateRejected, Send(new Sender { Certificate = alice }, inFlight));
    }

    [Fact]
    public void The_time_of_the_theft_keeps_earlier_keys_but_no_token_that_was_redeemed_later()
    {
        SenderCertificate before = Obtain(_admin, "client.before");
        JoinTokenEntry foundByThief = CreateToken(_admin, "client.found");
        long theft = Tick();
        SenderCertificate after = Obtain(_admin, "client.after");
        SenderCertificate found = Redeem(foundByThief);

        Assert.Null(Revoke(Admin, theft).Code);

        AssertValid(before);
        AssertRevoked(_admin, after, found);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Replacing_a_key_revokes_what_it_has_obtained_only_after_a_theft(bool hasCaKey)
    {
        long theft = Tick();
        SenderCertificate backDoor = AddAdministrator(_admin, "client.back");
        SenderCertificate second = Replace(hasCaKey ? CaKey : _admin, stolenSince: null);
        AssertRevoked(_admin);
        AssertValid(backDoor, second);

        SenderCertificate third = Replace(hasCaKey ? CaKey : second, theft);
        AssertRevoked(backDoor, second);
        AssertValid(third);
    }

    [Fact]
    public void A_monitor_key_does_not_hide_the_thief_that_has_obtained_it()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate monitor = Obtain(alice, "mon.x");

        // The thief claims to forward a command from the host with the CA key.
        SenderCertificate laundered = Obtain(new Sender { Certificate = CaKey, Forwarder = monitor }, "client.web");

        Assert.Null(Revoke("client.alice").Code);
        AssertRevoked(monitor, laundered);
    }

    [Theory]
    [InlineData(nameof(Sender.Certificate))]
    [InlineData(nameof(Sender.Forwarder))]
    [InlineData(nameof(Sender.LoginKey))]
    public void A_command_that_has_waited_until_after_a_lockout_changes_nothing(string roleOfKey)
    {
        AddClient("client.alice", "allow *");
        SenderCertificate stolen = Obtain(CaKey, "client.alice");
        Sender sender = roleOfKey switch
        {
            nameof(Sender.Certificate) => new Sender { Certificate = stolen },
            nameof(Sender.Forwarder) => new Sender { Certificate = _admin, Forwarder = stolen },
            _ => new Sender { Certificate = _admin, LoginKey = stolen },
        };
        Assert.Null(Revoke("client.alice").Code);

        ChangeResult result = Send(
            sender,
            new Command
            {
                AuthRevoke = new() { Entity = Admin, Confirm = true },
            }
        );

        ResultAssert.Is(ErrorCode.CertificateRejected, result, "client.alice");
        AssertValid(_admin);
    }

    [Fact]
    public void What_was_obtained_in_a_session_for_another_user_is_revoked_with_the_login_key()
    {
        AddClient("client.console", "profile gateway user=client.root, profile gateway-admin user=client.root");
        AddClient("client.root", "allow *");
        AddClient("client.alice", "allow *");
        Sender throughConsole = new()
        {
            Entity = "client.root",
            Via = "client.console",
            Certificate = Obtain(CaKey, "client.console"),
            LoginKey = Obtain(CaKey, "client.alice"),
        };
        SenderCertificate laundered = Obtain(throughConsole, "client.web");

        Assert.Null(Revoke("client.alice").Code);

        AssertRevoked(laundered);
    }

    [Fact]
    public void What_a_monitor_has_forwarded_is_revoked_only_with_the_time_of_a_theft()
    {
        SenderCertificate monitor = Obtain(CaKey, "mon.x");
        SenderCertificate before = Obtain(new Sender { Certificate = _admin, Forwarder = monitor }, "client.before");
        long theft = Tick();
        SenderCertificate after = Obtain(new Sender { Certificate = _admin, Forwarder = monitor }, "client.after");

        Assert.Null(Revoke("mon.x").Code);
        AssertValid(before, after);

        Assert.Null(Revoke("mon.x", theft).Code);
        AssertValid(before);
        AssertRevoked(after);
    }

    [Fact]
    public void A_gateway_does_not_hide_an_administrator_who_has_logged_in_as_its_user()
    {
        AddClient("client.console", "profile gateway user=client.root, profile gateway-admin user=client.root");
        AddClient("client.root", "allow *");
        SenderCertificate console = Obtain(CaKey, "client.console");
        long theft = Tick();
        Sender throughConsole = new()
        {
            Entity = "client.root",
            Via = console.Entity,
            Certificate = console,
        };
        SenderCertificate laundered = Obtain(throughConsole, "client.web");

        Assert.Null(Revoke(Admin, theft).Code);

        AssertValid(console);
        AssertRevoked(laundered);
    }

    [Fact]
    public void Revoking_the_keys_of_several_hosts_needs_the_time_of_the_theft()
    {
        SenderCertificate first = Obtain(_admin, "osd.0");
        SenderCertificate second = Obtain(_admin, "osd.1");

        ResultAssert.Is(ErrorCode.ConfirmationRequired, Revoke(Admin), "osd.0, osd.1", "--since");
        AssertValid(_admin, first, second);

        Assert.Null(Revoke(Admin, stolenSince: 0).Code);
        AssertRevoked(first, second);
        Assert.False(_world.Osd(0).Up);
        Assert.True(_world.Osd(2).Up);
    }

    [Fact]
    public void A_lockout_keeps_the_quorum_and_further_monitor_keys_do_not_prevent_it()
    {
        string[] names = ["a", "b", "c"];
        SetMonitors(names);
        SenderCertificate b = Redeem(CreateToken(_admin, "mon.b", keepsExisting: false));
        SenderCertificate c = Redeem(CreateToken(_admin, "mon.c", keepsExisting: false));
        long theft = Tick();
        SenderCertificate[] ofThief = [.. names.Select(name => Obtain(_admin, $"mon.{name}"))];

        Assert.Null(Revoke(Admin, theft).Code);
        AssertRevoked(ofThief);
        AssertValid(b, c);

        ErrorAssert.Mentions(Revoke(Admin, stolenSince: 0).Message, "mon.b, mon.c", "still valid");
        AssertValid(b, c);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Replacing_the_key_of_the_last_monitor_does_not_prevent_the_lockout(bool hasCaKey)
    {
        SetMonitors("a");
        long theft = Tick();
        SenderCertificate backDoor = AddAdministrator(_admin, "client.back");
        SenderCertificate monitor = Redeem(CreateToken(_admin, "mon.a", keepsExisting: false));

        Replace(hasCaKey ? CaKey : _admin, theft);

        AssertRevoked(_admin, backDoor);
        AssertValid(monitor);
    }

    [Fact]
    public void A_lockout_revokes_the_key_of_a_monitor_that_the_quorum_does_not_need()
    {
        SetMonitors("a", "b", "c");
        long theft = Tick();
        SenderCertificate monitor = Redeem(CreateToken(_admin, "mon.c", keepsExisting: false));

        Assert.Null(Revoke(Admin, theft).Code);

        AssertRevoked(monitor);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Redeeming_the_token_of_another_with_a_monitor_key_hides_nothing(bool removesMonitor)
    {
        SetMonitors("a", "b", "c");
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        JoinTokenEntry ofColleague = CreateToken(_admin, Admin);
        long theft = Tick();
        SenderCertificate monitor = Obtain(alice, "mon.c");
        SenderCertificate laundered = Redeem(ofColleague, monitor);
        Command cover = removesMonitor
            ? new Command
            {
                MonRemove = new() { Name = "c", Version = _world.Map.Monitors.Version },
            }
            : CreateRevocation(monitor);
        Assert.Null(_world.Command(cover).Code);
        AssertRevoked(monitor);

        ChangeResult result = Revoke("client.alice", theft);

        AssertRevoked(laundered);
        AssertValid(_admin);
        ErrorAssert.Mentions(result.Message, "mon.c");
    }

    [Fact]
    public void What_a_monitor_has_redeemed_is_revoked_only_with_the_time_of_a_theft()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate monitor = Obtain(alice, "mon.x");
        SenderCertificate before = Redeem(CreateToken(_admin, "client.before"), monitor);
        long theft = Tick();
        SenderCertificate after = Redeem(CreateToken(_admin, "client.after"), monitor);

        Redeem(CreateToken(_admin, "mon.x", keepsExisting: false));
        Assert.Null(Revoke("mon.x").Code);
        ResultAssert.Is(ErrorCode.ConfirmationRequired, Revoke("client.alice"), "--since");
        Assert.Null(Revoke("client.alice", theft).Code);
        AssertValid(before, after);

        Assert.Null(Revoke("mon.x", theft).Code);
        AssertValid(before);
        AssertRevoked(after);
    }

    [Fact]
    public void A_revoked_monitor_key_redeems_nothing()
    {
        SenderCertificate monitor = Obtain(_admin, "mon.x");
        JoinTokenEntry token = CreateToken(_admin, "client.web");
        Assert.Null(Revoke("mon.x").Code);

        ResultAssert.Is(ErrorCode.CertificateRejected, TryRedeem(token, monitor));
    }

    [Theory]
    [InlineData("client.alice")]
    [InlineData("client.derived")]
    public void A_lockout_halts_an_operation_on_OSDs_until_its_command_is_repeated(string owner)
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        SenderCertificate derived = AddAdministrator(alice, "client.derived");
        ulong id = Retire(owner == alice.Entity ? alice : derived).Operation;

        ChangeResult result = Revoke("client.alice");

        OperationRecord halted = _world.State.Operations.Records[id];
        Assert.Equal(OperationPhase.Failed, halted.Phase);
        ErrorAssert.Mentions(result.Message, "cairn operation ls");
        ErrorAssert.Mentions(OperationAdvice.GetRemedy(halted), $"cairn operation cancel {id}");
        Assert.Null(OsdOperationPolicy.Plan(_world.State, halted, new([], [], []), static _ => false).Step);
        OperationStep delayed = new() { Id = id, Phase = OperationPhase.Stopping };
        Assert.NotNull(_world.Apply(new Change { OperationStep = delayed })[0].Code);

        ulong repeated = Retire(_admin).Operation;
        Assert.Equal(OperationPhase.Running, _world.State.Operations.Records[repeated].Phase);
        Assert.Null(_world.Command(new Command { OperationCancel = new() { Id = repeated } }).Code);
        Assert.True(_world.Osd(2).In);
    }

    [Fact]
    public void Replacing_or_retiring_a_key_halts_no_operation()
    {
        ulong id = Retire(_admin).Operation;

        SenderCertificate second = Replace(CaKey, stolenSince: null);
        Command retireKey = CreateRevocation(second);
        retireKey.AuthRevokeOne.StolenSinceUnixMs = Tick();
        Assert.Null(_world.Command(retireKey).Code);

        Assert.Equal(OperationPhase.Running, _world.State.Operations.Records[id].Phase);
    }

    [Fact]
    public void An_operation_that_is_committed_after_the_revocation_does_not_start()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        Assert.Null(Revoke("client.alice").Code);

        ResultAssert.Is(ErrorCode.CertificateRejected, Retire(alice));
    }

    [Fact]
    public void A_lockout_halts_the_workers_of_a_client_that_keeps_other_keys()
    {
        SenderCertificate alice = AddAdministrator(_admin, "client.alice");
        Obtain(alice, Admin);
        OperationRecord copy = new()
        {
            Id = 1,
            Kind = OperationKind.Copy,
            Phase = OperationPhase.Queued,
            Owner = Admin,
            OwnerIdentity = ResourceIdentity.Find(_world.Map, ResourceKind.Entity, Admin),
            Request = new() { Kind = OperationKind.Copy, Successor = OperationSuccessor.Worker },
        };
        _world.State = _world.State with { Operations = _world.State.Operations.With(copy) };
        Assert.Single(WorkerPolicy.Select(_world.State, working: []));

        Assert.Null(Revoke("client.alice").Code);

        Assert.Equal(OperationPhase.Failed, _world.State.Operations.Records[copy.Id].Phase);
        Assert.Empty(WorkerPolicy.Select(_world.State, working: []));
    }

    [Fact]
    public void Revoking_a_host_revokes_its_OSDs_under_other_hosts()
    {
        AddClient("client.host9", "allow *");
        SenderCertificate host = Obtain(_admin, "client.host9");
        SenderCertificate osd = Obtain(host, "osd.1");

        ChangeResult result = _world.Command(
            new Command
            {
                HostRevoke = new() { Host = "host9", Confirm = true },
            }
        );

        Assert.Contains("osd.1", result.Message, StringComparison.Ordinal);
        AssertRevoked(host, osd);
        Assert.False(_world.Osd(1).Up);
    }

    [Fact]
    public void Revoking_a_host_revokes_the_OSDs_that_it_has_created_under_release_01()
    {
        AddClient("client.host9", "profile osd-host");
        OsdRecord createdByHost = _world.State.GetOsdRecord(new OsdId(1)) with { CreatedBy = "client.host9" };
        _world.State = _world.State with { Osds = _world.State.Osds.SetItem(new OsdId(1), createdByHost) };

        Assert.Null(
            _world
                .Command(
                    new Command
                    {
                        HostRevoke = new() { Host = "host9", Confirm = true },
                    }
                )
                .Code
        );

        AssertRevoked(new SenderCertificate { Entity = "osd.1", KeyId = 1 });
        AssertValid(new SenderCertificate { Entity = "osd.2", KeyId = 2 });
    }

    [Theory]
    [InlineData("profile osd-host", true)]
    [InlineData("allow r", false)]
    [InlineData("profile osd-provisioner", false)]
    public void Removing_a_host_revokes_its_client_but_no_other_client_of_that_name(string caps, bool isRevoked)
    {
        AddClient("client.host2", caps);
        SenderCertificate client = Obtain(_admin, "client.host2");
        _world.MarkDown(2);

        OperationStart start = new() { Kind = OperationKind.RemoveHost, Host = "host2" };
        ulong operation = _world.Command(new Command { OperationStart = start }).Operation;
        Advance(operation, OperationPhase.Stopping);
        Advance(operation, OperationPhase.Completed);

        Assert.Null(_world.Map.GetOsd(new OsdId(2)));
        Assert.Equal(isRevoked, IsRevoked(client));
    }

    /// <summary>
    /// The thief makes random moves with all of its keys, while an administrator makes others with a key of their own.
    /// </summary>
    [Fact]
    public void After_any_history_a_lockout_revokes_exactly_the_keys_of_the_thief()
    {
        for (int seed = 0; seed < 20; seed++)
        {
            new LineageTests().PlayRandomHistory(new Random(seed));
        }
    }

    private void PlayRandomHistory(Random random)
    {
        string[] clients = ["client.a", "client.b", "client.c", "client.d"];
        SenderCertificate stolen = AddAdministrator(_admin, "client.alice");
        List<SenderCertificate> honest = [.. clients.Select(client => AddAdministrator(stolen, client))];
        List<SenderCertificate> ofThief = [stolen];
        List<JoinTokenEntry> tokensOfThief = [];
        long theft = Tick();

        for (int step = 0; step < 60; step++)
        {
            SenderCertificate[] usable = [.. ofThief.Where(key => !IsRevoked(key))];
            SenderCertificate key = usable[random.Next(usable.Length)];
            string client = clients[random.Next(clients.Length)];
            switch (random.Next(5))
            {
                case 0:
                    honest.Add(Obtain(_admin, client));
                    break;
                case 1:
                    tokensOfThief.Add(CreateToken(key, client));
                    break;
                case 2:
                    ofThief.Add(Redeem(CreateToken(key, client, keepsExisting: false)));
                    break;
                case 3:
                    SenderCertificate monitor = Obtain(key, "mon.x");
                    ofThief.Add(Obtain(new Sender { Certificate = CaKey, Forwarder = monitor }, client));
                    Assert.Null(Revoke("mon.x").Code);
                    break;
                default:
                    ofThief.Add(Obtain(key, client));
                    break;
            }
        }

        SenderCertificate[] stillValid = [.. honest.Where(key => !IsRevoked(key))];
        Assert.Null(Revoke("client.alice", theft).Code);

        AssertRevoked([.. ofThief]);
        foreach (SenderCertificate key in ofThief)
        {
            Command delayed = new() { ChangeFlags = new() { Set = { "noout" } } };
            ResultAssert.Is(ErrorCode.CertificateRejected, Send(new Sender { Certificate = key }, delayed));
        }

        AssertValid(stillValid);
        Assert.All(tokensOfThief, token => ResultAssert.Is(ErrorCode.TokenInvalid, TryRedeem(token)));
    }

    /// <summary>Advances the clock, and returns a time that is later than all changes so far.</summary>
    private long Tick()
    {
        _world.NowMs += 1000;
        return _world.NowMs;
    }

    private void SetMonitors(params string[] names)
    {
        MonitorEntry[] entries = [.. names.Select(static n => new MonitorEntry(n, $"{n}:1", $"{n}:2"))];
        _world.Apply(new Change { MonitorMapInit = new() { Monitors = MonitorMap.Create(entries, 1).ToWire() } });
    }

    private ChangeResult Retire(SenderCertificate caller) =>
        Send(new Sender { Certificate = caller }, OperationWorld.Start(OperationKind.Retire, osd: 2));

    private static Command CreateRevocation(SenderCertificate key)
    {
        AuthRevokeOne revoke = new()
        {
            Entity = key.Entity,
            KeyId = key.KeyId,
            Confirm = true,
        };
        return new Command { AuthRevokeOne = revoke };
    }

    private void Advance(ulong operation, OperationPhase phase)
    {
        OperationStep step = new() { Id = operation, Phase = phase };
        Assert.Null(_world.Apply(new Change { OperationStep = step })[0].Code);
    }

    private void AddClient(string client, string monCaps)
    {
        AuthAdd add = new()
        {
            Entity = client,
            Caps = new() { Mon = monCaps },
        };
        Assert.Null(_world.Command(new Command { AuthAdd = add }).Code);
    }

    private SenderCertificate AddAdministrator(SenderCertificate creator, string client)
    {
        AddClient(client, "allow *");
        return Obtain(creator, client);
    }

    private SenderCertificate Obtain(SenderCertificate creator, string entity) => Redeem(CreateToken(creator, entity));

    private SenderCertificate Obtain(Sender creator, string entity)
    {
        Command command = CreateTokenCommand(entity, keepsExisting: true);
        Assert.Null(Send(creator, command).Code);
        return Redeem(command.AuthCreateToken.Token);
    }

    /// <summary>Replaces the administrator's key, as 'cairn auth issue' does with and without the CA key.</summary>
    private SenderCertificate Replace(SenderCertificate caller, long? stolenSince)
    {
        Command command = CreateTokenCommand(Admin, keepsExisting: false);
        AuthIssue issue = new()
        {
            Certificate = new() { Entity = Admin, KeyId = ++_lastId },
            Confirm = true,
        };
        if (stolenSince is not null)
        {
            command.AuthCreateToken.Token.StolenSinceUnixMs = stolenSince.Value;
            issue.StolenSinceUnixMs = stolenSince.Value;
        }

        if (!ReferenceEquals(caller, CaKey))
        {
            Assert.Null(Send(new Sender { Certificate = caller }, command).Code);
            return Redeem(command.AuthCreateToken.Token);
        }

        ChangeResult result = Send(new Sender { Certificate = CaKey }, new Command { AuthIssue = issue });
        Assert.Null(result.Code);
        return new SenderCertificate
        {
            Entity = Admin,
            Generation = result.Generation,
            KeyId = issue.Certificate.KeyId,
        };
    }

    private JoinTokenEntry CreateToken(SenderCertificate creator, string entity, bool keepsExisting = true)
    {
        Command command = CreateTokenCommand(entity, keepsExisting);
        Assert.Null(Send(new Sender { Certificate = creator }, command).Code);
        return command.AuthCreateToken.Token;
    }

    private Command CreateTokenCommand(string entity, bool keepsExisting)
    {
        _lastId++;
        JoinTokenEntry token = new()
        {
            TokenHash = ByteString.CopyFrom(SHA256.HashData(BitConverter.GetBytes(_lastId))),
            Entity = entity,
            KeepExisting = keepsExisting,
        };
        return new Command
        {
            AuthCreateToken = new()
            {
                Token = token,
                DurationMs = 3_600_000,
                Confirm = true,
            },
        };
    }

    /// <summary>Applies a command with the fields that the leader sets.</summary>
    private ChangeResult Send(Sender sender, Command command)
    {
        Change change = _world.Change(command);
        change.Sender = sender.Clone();
        if (sender.Via.Length == 0)
        {
            change.Sender.Entity = sender.Certificate.Entity;
        }

        change.Command.AuthCreateToken?.Token.CreatedBy = change.Sender.Entity;
        change.Command.AuthCreateToken?.Token.Via = sender.Via;
        return _world.Apply(change)[0];
    }

    private SenderCertificate Redeem(JoinTokenEntry token, SenderCertificate? monitor = null)
    {
        ChangeResult result = TryRedeem(token, monitor);
        Assert.Null(result.Code);
        return new SenderCertificate
        {
            Entity = token.Entity,
            Generation = result.Generation,
            KeyId = _lastId,
        };
    }

    private ChangeResult TryRedeem(JoinTokenEntry token, SenderCertificate? monitor = null)
    {
        _lastId++;
        AuthRedeemToken redeem = new()
        {
            TokenHash = token.TokenHash,
            Entity = token.Entity,
            Certificate = new CertificateRecord { KeyId = _lastId },
        };
        Command command = new() { AuthRedeemToken = redeem };
        return monitor is null ? _world.Command(command) : Send(new Sender { Certificate = monitor }, command);
    }

    private ChangeResult Revoke(string entity, long? stolenSince = null)
    {
        AuthRevoke revoke = new() { Entity = entity, Confirm = true };
        if (stolenSince is not null)
        {
            revoke.StolenSinceUnixMs = stolenSince.Value;
        }

        return _world.Command(new Command { AuthRevoke = revoke });
    }

    private bool IsRevoked(SenderCertificate key) =>
        _world.Map.Revocations.IsRevoked(key.Entity, key.Generation, key.KeyId);

    private void AssertValid(params SenderCertificate[] keys) => Assert.DoesNotContain(keys, IsRevoked);

    private void AssertRevoked(params SenderCertificate[] keys) => Assert.DoesNotContain(keys, key => !IsRevoked(key));
}
