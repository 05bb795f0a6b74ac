using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests <c>auth revoke-others</c> on states that the thief of a monitor's key has prepared.</summary>
public sealed class OtherKeysTests
{
    private const ulong OwnKeyId = 1;
    private const ulong ThiefKeyId = 2;

    private static readonly string[] OwnEntities = ["mon.a", "osd.0", "osd.1", "client.web"];

    private readonly World _world = World.WithOsds(3);
    private readonly List<CertificateRecord> _own = [];

    public OtherKeysTests()
    {
        MonitorMap monitors = MonitorMap.Create([new MonitorEntry("a", "a:1", "a:2")]);
        _world.Apply(new Change { MonitorMapInit = new MonitorMapInit { Monitors = monitors.ToWire() } });
        foreach (string entity in OwnEntities)
        {
            _own.Add(Issue(entity, OwnKeyId));
        }
    }

    [Fact]
    public void Only_the_named_keys_stay_valid_and_listed()
    {
        CertificateRecord[] others = [.. OwnEntities.Append("osd.2").Select(entity => Issue(entity, ThiefKeyId))];
        CertificateRecord[] all = [.. others, Issue("client.thief", OwnKeyId)];
        CreateToken("client.invited");

        ResultAssert.Is(ErrorCode.ConfirmationRequired, RevokeOthers(_own, confirm: false), "client.invited", "osd.2");
        Assert.Null(RevokeOthers(_own).Code);

        Assert.All(all, key => Assert.True(IsRevoked(key)));
        Assert.All(_own, key => Assert.False(IsRevoked(key)));
        Assert.Equal(OwnEntities.Order(), _world.State.Certificates.All.Select(static record => record.Entity));
        Assert.Empty(_world.Map.Revocations.JoinTokens);
        Assert.True(_world.Map.IsUp(new OsdId(1)));
        Assert.False(_world.Map.IsUp(new OsdId(2)));
        ErrorAssert.Mentions(RevokeOthers(_own, confirm: false).Message, "no other keys");
    }

    [Theory]
    [InlineData(0)]
    [InlineData(OwnKeyId)]
    [InlineData(ThiefKeyId)]
    public void No_record_keeps_a_generation_that_no_revocation_reaches(ulong keyId)
    {
        _world.Command(Forge("mon.a", keyId));

        Assert.Null(RevokeOthers(_own).Code);

        CertificateRecord record = Assert.Single(_world.State.Certificates.Of("mon.a"));
        Assert.Equal((OwnKeyId, _own[0].Generation), (record.KeyId, record.Generation));
    }

    [Fact]
    public void A_forged_lineage_does_not_let_the_revocation_of_the_thief_reach_a_kept_key()
    {
        CertificateRecord forged = new(_own[^1]);
        forged.Lineage.Add(new Maps.Wire.KeyUse { Entity = "client.thief", KeyId = ThiefKeyId });
        _world.State = _world.State with { Certificates = Keys.CertificateRegistry.Restore([forged]) };
        Assert.Null(RevokeOthers([.. _own[..^1], forged]).Code);

        AuthRevoke revoke = new() { Entity = "client.thief", Confirm = true };
        Assert.Null(_world.Command(new Command { AuthRevoke = revoke }).Code);

        Assert.False(IsRevoked(forged));
    }

    [Fact]
    public void A_spared_key_without_a_record_is_revoked()
    {
        CertificateRecord hidden = Issue("client.thief", ThiefKeyId, keepsExisting: false);
        _world.State = _world.State with { Certificates = Keys.CertificateRegistry.Empty };
        Assert.False(IsRevoked(hidden));

        Assert.Null(RevokeOthers(_own).Code);

        Assert.True(IsRevoked(hidden));
    }

    [Fact]
    public void Full_lists_prevent_neither_new_keys_for_the_daemons_nor_the_revocation()
    {
        const int MaxEntities = 30_000;
        const int MaxRevokedKeys = 10_000;
        IEnumerable<Command> records = Enumerable.Range(0, MaxEntities).Select(i => Forge($"mon.f{i}", ThiefKeyId));
        _world.Apply([.. records.Select(command => _world.Change(command))]);
        RevocationList revocations = _world.Map.Revocations;
        var revokedKeys = Enumerable.Range(1, MaxRevokedKeys).Select(static i => ("mon.f0", ThiefKeyId + (ulong)i));
        var generations = Enumerable.Range(0, MaxEntities).Select(static i => KeyValuePair.Create($"mon.g{i}", 1u));
        revocations = revocations with
        {
            Keys = revocations.Keys.Union(revokedKeys),
            Generations = revocations.Generations.AddRange(generations),
        };
        _world.State = _world.State with { Map = _world.Map with { Revocations = revocations } };

        _own.Add(Issue("osd.2", OwnKeyId, keepsExisting: false));
        Assert.Null(RevokeOthers(_own).Code);

        Assert.Equal(_own.Count, _world.State.Certificates.All.Count());
        Assert.Empty(_world.Map.Revocations.Keys);
    }

    [Fact]
    public void An_administrator_without_the_CA_key_cannot_choose_the_valid_keys()
    {
        CertificateRecord admin = Issue(ClientCaps.Administrator, OwnKeyId);
        SenderCertificate certificate = new()
        {
            Entity = admin.Entity,
            KeyId = admin.KeyId,
            Generation = admin.Generation,
        };
        Change change = _world.Change(CreateCommand(_own, confirm: true));
        change.Sender = new Sender { Entity = admin.Entity, Certificate = certificate };

        ResultAssert.Is(ErrorCode.Refused, _world.Apply(change)[0], "CA key");
    }

    [Fact]
    public void A_revoked_key_is_not_made_valid_again()
    {
        _world.Command(new Command { AuthRevoke = new AuthRevoke { Entity = "client.web" } });
        Issue("client.web", ThiefKeyId);

        ResultAssert.Is(ErrorCode.CertificateRejected, RevokeOthers(_own), "client.web");
    }

    [Fact]
    public void The_keys_of_the_monitors_must_be_kept() =>
        ResultAssert.Is(ErrorCode.QuorumAtRisk, RevokeOthers(_own.Where(static key => key.Entity != "mon.a")), "mon.a");

    [Fact]
    public void Two_keys_of_one_entity_cannot_be_kept() =>
        Assert.Equal(CommandStatus.Invalid, RevokeOthers([.. _own, Issue("osd.1", ThiefKeyId)]).Status);

    /// <summary>Returns a command with which a monitor lists a certificate that has the highest generation.</summary>
    private static Command Forge(string entity, ulong keyId)
    {
        CertificateRecord record = new()
        {
            Entity = entity,
            KeyId = keyId,
            Generation = uint.MaxValue,
        };
        return new Command { AuthRenew = new AuthRenew { Certificate = record } };
    }

    private static Command CreateCommand(IEnumerable<CertificateRecord> kept, bool confirm)
    {
        AuthRevokeOthers revoke = new() { Kept = { kept }, Confirm = confirm };
        return new Command { AuthRevokeOthers = revoke };
    }

    private ChangeResult RevokeOthers(IEnumerable<CertificateRecord> kept, bool confirm = true) =>
        _world.Command(CreateCommand(kept, confirm));

    private bool IsRevoked(CertificateRecord key) =>
        _world.Map.Revocations.IsRevoked(key.Entity, key.Generation, key.KeyId);

    private CertificateRecord Issue(string entity, ulong keyId, bool keepsExisting = true)
    {
        AuthIssue issue = new()
        {
            Certificate = new CertificateRecord { Entity = entity, KeyId = keyId },
            KeepExisting = keepsExisting,
            Confirm = true,
        };
        ChangeResult result = _world.Command(new Command { AuthIssue = issue });
        Assert.Equal(CommandStatus.Ok, result.Status);
        return new CertificateRecord
        {
            Entity = entity,
            KeyId = keyId,
            Generation = result.Generation,
        };
    }

    private void CreateToken(string entity)
    {
        JoinTokenEntry token = new()
        {
            TokenHash = ByteString.CopyFrom(new byte[32]),
            Entity = entity,
            KeepExisting = true,
        };
        AuthCreateToken create = new() { Token = token, DurationMs = 60_000 };
        Assert.Null(_world.Command(new Command { AuthCreateToken = create }).Code);
    }
}
