using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Rescue;
using Cairn.Monitor.State.Secrets;
using Cairn.Monitor.State.Stats;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

public sealed class ServiceKeyTests
{
    private static readonly ServiceKeyOwner S3 = ServiceKeyOwner.S3;

    private readonly World _world = World.WithOsds(3);

    private ByteString? StoredKey => _world.State.Secrets.FindServiceKey(S3)?.Value;

    [Fact]
    public void The_first_key_wins_needs_no_recovery_key_and_is_only_in_the_secret_store()
    {
        _world.Command(CreateKey('a'));
        Epoch epoch = _world.Map.Epoch;

        Assert.Equal(CommandStatus.Ok, _world.Command(CreateKey('b')).Status);
        Assert.Equal(GetKey('a'), StoredKey);
        Assert.Equal(epoch, _world.Map.Epoch);

        byte[] remainingState = MonitorStateCodec.Encode(_world.State with { Secrets = SecretStore.Empty });
        Assert.Equal(-1, remainingState.AsSpan().IndexOf(GetKey('a').Span));
    }

    [Theory]
    [InlineData("service.other", 32)]
    [InlineData("client.admin", 32)]
    [InlineData("service.s3", 31)]
    public void An_invalid_key_is_refused(string owner, int length)
    {
        ServiceKeyCreate create = new() { Owner = owner, Key = ByteString.CopyFrom(new byte[length]) };
        ResultAssert.Is(ErrorCode.InvalidArgument, _world.Command(new() { ServiceKeyCreate = create }));
    }

    [Fact]
    public void A_lockout_withdraws_the_targets_and_no_delayed_command_undoes_it()
    {
        ServiceKeyOwner backup = ServiceKeyOwner.Backup;
        ByteString digest = ByteString.CopyFrom(new byte[ServiceKeyOwner.DigestBytes]);
        ServiceApprove adoption = new()
        {
            Owner = backup.Name,
            Adopts = true,
            Targets = { digest },
            Policies = { digest },
        };
        ServiceLockOut lockOut = new()
        {
            Owner = backup.Name,
            Key = GetKey('b'),
            LockoutId = 7,
        };

        _world.Command(new() { ServiceApprove = adoption });
        _world.Command(new() { ServiceLockOut = lockOut });
        _world.Command(new() { ServiceApprove = adoption });
        _world.Command(new() { ServiceKeyClearLoss = new() { Owner = backup.Name } });

        Maps.Wire.CatalogTrust trust = backup.FindTrust(_world.Map)!;
        Assert.Empty(trust.Targets);
        Assert.Equal([digest], trust.Policies);
        Assert.True(trust.IsUnderReview);
    }

    [Theory]
    [InlineData("client.manager", "allow rw pool=cairn-backup", true)]
    [InlineData("client.cairn-backup", "allow rw pool=cairn-backup", false)]
    [InlineData("client.app", "allow rw", false)]
    public void Only_a_manager_can_approve_a_policy_and_none_of_them_a_target(string client, string osd, bool isManager)
    {
        AddClient(client, "allow rw", osd);
        string owner = ServiceKeyOwner.Backup.Name;
        ByteString digest = ByteString.CopyFrom(new byte[ServiceKeyOwner.DigestBytes]);

        Assert.Equal(isManager, CanApprove(new() { Owner = owner, Policies = { digest } }));
        Assert.False(CanApprove(new() { Owner = owner, Targets = { digest } }));
        Assert.False(CanApprove(new() { Owner = owner, Adopts = true }));

        bool CanApprove(ServiceApprove approve) => ServiceKeyHandler.CanApprove(_world.Map, client, approve);
    }

    [Fact]
    public void The_key_outlives_the_client_of_its_service()
    {
        AddClient(S3.Client, "allow rx", "allow rw pool=s3");
        _world.Command(CreateKey('a'));

        AuthRemove remove = new() { Entity = S3.Client, Confirm = true };
        Assert.Equal(CommandStatus.Ok, _world.Command(new() { AuthRemove = remove }).Status);

        Assert.Equal(GetKey('a'), StoredKey);
    }

    [Theory]
    [InlineData("client.s3", "allow rx", "allow rw", true)]
    [InlineData("client.a", "allow *", "", true)]
    [InlineData("client.a", "profile viewer", "allow rw pool=s3", true)]
    [InlineData("client.a", "allow rw", "allow *", false)]
    [InlineData("client.a", "allow rx", "allow r pool=s3", false)]
    [InlineData("client.a", "allow r", "allow w, allow r pool=s3", false)]
    [InlineData("client.a", "allow r", "allow rw pool=s3 namespace=other", false)]
    [InlineData("client.a", "allow r", "profile volumes pool=s3", false)]
    [InlineData("client.cairn-backup", "allow rx", "allow rw pool=cairn-backup", false)]
    public void Only_the_service_and_its_managers_can_use_its_key(string client, string mon, string osd, bool isAllowed)
    {
        AddClient(client, mon, osd);

        Assert.Equal(isAllowed, S3.IsAccessibleTo(_world.Map, client));
        Principal caller = Principal.Find(_world.Map, Common.EntityName.Parse(client));
        Assert.Equal(isAllowed, CommandPolicy.GetDenial(_world.State, caller, CreateKey('a')) is null);
    }

    [Fact]
    public void A_lost_key_is_reported_until_it_is_cleared_even_if_there_is_a_new_one()
    {
        _world.Command(CreateKey('a'));
        Assert.Equal([S3.Name], Recover(MonitorState.Empty));

        _world.Command(CreateKey('b'));
        Assert.Equal(["SERVICE_KEY_LOST"], GetChecks());

        ClearLoss();
        Assert.Empty(GetChecks());
        Assert.Empty(Recover(_world.State));
        Assert.Equal(GetKey('b'), StoredKey);
    }

    [Fact]
    public void A_backup_that_omits_the_key_loses_it_and_a_cleared_loss_is_not_reported_again()
    {
        _world.Command(CreateKey('a'));
        Assert.Equal([S3.Name], Recover(_world.State with { Secrets = SecretStore.Empty }));

        ClearLoss();
        Assert.Empty(Recover(_world.State));
        Assert.Empty(GetChecks());
    }

    [Fact]
    public void A_backup_brings_back_a_lost_key_and_then_its_successor_is_lost()
    {
        _world.Command(CreateKey('a'));
        MonitorState backup = _world.State;
        Recover(MonitorState.Empty);
        _world.Command(CreateKey('b'));
        ClearLoss();
        MonitorState successorBackup = _world.State;

        Assert.Equal([S3.Name], Recover(backup));
        Assert.Equal(GetKey('a'), StoredKey);
        Assert.Equal(["SERVICE_KEY_LOST"], GetChecks());

        // From now on, the first backup has the right key, and the later one has the wrong one.
        ClearLoss();
        Assert.Empty(Recover(backup));
        Assert.Equal([S3.Name], Recover(successorBackup));
    }

    [Fact]
    public void A_backup_brings_back_a_key_whose_loss_was_cleared()
    {
        _world.Command(CreateKey('a'));
        MonitorState backup = _world.State;
        Recover(MonitorState.Empty);
        ClearLoss();

        Assert.Empty(Recover(backup));
        Assert.Equal(GetKey('a'), StoredKey);
        Assert.Equal([S3.Name], Recover(MonitorState.Empty));
    }

    [Theory]
    [InlineData(1, 9_999, false)]
    [InlineData(1, 10_000, true)]
    [InlineData(4, 7_500, true)]
    public void A_full_store_is_reported_and_still_accepts_a_service_key(int clients, int secretsOfEach, bool isFull)
    {
        List<Secret> secrets = [];
        for (int client = 0; client < clients; client++)
        {
            string owner = $"client.c{client}";
            AddClient(owner, "allow rx", "");
            secrets.AddRange(
                Enumerable.Range(0, secretsOfEach).Select(i => new Secret { Owner = owner, Name = $"{i}" })
            );
        }

        _world.State = _world.State with { Secrets = SecretStore.Create(secrets) };
        _world.Command(CreateKey('a'));

        Assert.Equal(GetKey('a'), StoredKey);
        Assert.Equal(isFull ? ["SECRET_STORE_FULL"] : [], GetChecks());
    }

    private static ByteString GetKey(char filler) => ByteString.CopyFromUtf8(new string(filler, 32));

    private static Command CreateKey(char filler) =>
        new()
        {
            ServiceKeyCreate = new() { Owner = S3.Name, Key = GetKey(filler) },
        };

    private void ClearLoss() => _world.Command(new() { ServiceKeyClearLoss = new() { Owner = S3.Name } });

    private void AddClient(string client, string mon, string osd)
    {
        AuthAdd add = new()
        {
            Entity = client,
            Caps = new() { Mon = mon, Osd = osd },
        };
        Assert.Equal(CommandStatus.Ok, _world.Command(new() { AuthAdd = add }).Status);
    }

    /// <returns>The owners whose secrets the recovery reports as lost.</returns>
    private string[] Recover(MonitorState saved)
    {
        MonitorRecoveryPlan plan = MonitorRecoveryPlan.Create(saved, new RecoveredMaps("osd.2", [_world.Map]), [])!;
        _world.State = plan.BuildState(new Maps.Monitors.MonitorEntry("a", "127.0.0.1:1", "127.0.0.1:2"));
        return plan.ClientsWithLostSecrets;
    }

    private string[] GetChecks() =>
        [
            .. HealthEvaluator
                .Evaluate(new HealthInput(_world.State, _world.Map, [], new ClusterStats(), ["a"], ["a"], 1, 0))
                .Checks.Select(static check => check.Code)
                .Where(static code => code is "SERVICE_KEY_LOST" or "SECRET_STORE_FULL"),
        ];
}
