using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Monitors;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using JoinTokenEntry = Cairn.Maps.Wire.JoinTokenEntry;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Monitor.State.Tests;

/// <summary>Tests how commands change which certificates are valid.</summary>
public sealed class RevocationListTests
{
    private const string Web = "client.web";

    private static readonly ByteString Hash = ByteString.CopyFrom(new byte[32]);

    private readonly World _world = World.WithOsds(3);

    [Theory]
    [InlineData("osd.1", false)]
    [InlineData("osd.1", true)]
    [InlineData("mon.b", false)]
    [InlineData(Web, false)]
    public void Removing_an_entity_revokes_all_certificates_issued_to_it_so_far(string entity, bool isDestroyed)
    {
        MonitorMap monitors = MonitorMap.Create([
            new MonitorEntry("a", "a:1", "a:2"),
            new MonitorEntry("b", "b:1", "b:2"),
        ]);
        _world.Apply(new Change { MonitorMapInit = new MonitorMapInit { Monitors = monitors.ToWire() } });
        _world.Command(new Command { AuthAdd = new AuthAdd { Entity = Web } });
        _world.MarkDown(1);
        uint issued = _world.Map.GetNextCertGeneration(entity);
        Assert.False(_world.Map.Revocations.IsRevoked(entity, 0));

        _world.Command(
            entity switch
            {
                Web => new Command { AuthRemove = new AuthRemove { Entity = Web } },
                "mon.b" => new Command
                {
                    MonRemove = new MonRemove { Name = "b", Version = 1 },
                },
                _ when isDestroyed => new Command
                {
                    OsdDestroy = new OsdDestroy { Osd = 1, Confirm = true },
                },
                _ => new Command
                {
                    OsdRemove = new OsdRemove { Osd = 1, Confirm = true },
                },
            }
        );
        OsdMap map = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State)).Map!;
        Assert.True(map.Revocations.IsRevoked(entity, issued));
        Assert.False(map.Revocations.IsRevoked(entity, map.GetNextCertGeneration(entity)));
        Assert.False(map.Revocations.IsRevoked("osd.0", 0));
        Assert.Equal(_world.Map.Digest, OsdMap.Decode(map.Encode()).Digest);
    }

    [Fact]
    public void A_new_certificate_spares_the_earlier_one_for_its_key_until_the_next_revocation()
    {
        uint old = Issue(Web, keyId: 1, keepsExisting: true);
        uint stored = Issue(Web, keyId: 2, keepsExisting: true);

        Issue(Web, keyId: 2, keepsExisting: false);

        RevocationList revocations = OsdMap.Decode(_world.Map.Encode()).Revocations;
        Assert.True(revocations.IsRevoked(Web, old, keyId: 1));
        Assert.True(revocations.IsRevoked(Web, stored, keyId: 0));
        Assert.False(revocations.IsRevoked(Web, stored, keyId: 2));

        _world.Command(new Command { AuthRevoke = new AuthRevoke { Entity = Web } });
        Assert.True(_world.Map.Revocations.IsRevoked(Web, stored, keyId: 2));
    }

    [Fact]
    public void A_spared_key_can_be_revoked_individually()
    {
        uint stored = Issue(Web, keyId: 2, keepsExisting: true);
        Issue(Web, keyId: 2, keepsExisting: false);

        AuthRevokeOne revoke = new() { Entity = Web, KeyId = 2 };
        _world.Command(new Command { AuthRevokeOne = revoke });

        Assert.True(_world.Map.Revocations.IsRevoked(Web, stored, keyId: 2));
    }

    [Fact]
    public void An_OSD_can_boot_with_the_earlier_certificate_for_a_spared_key()
    {
        uint stored = Issue("osd.1", keyId: 2, keepsExisting: true);
        Issue("osd.1", keyId: 2, keepsExisting: false);
        OsdBooted boot = World.CreateBoot(1, incarnation: 99);
        boot.Generation = stored;

        boot.KeyId = 1;
        ResultAssert.Is(ErrorCode.CertificateRejected, _world.Apply(new Change { OsdBooted = boot })[0]);
        boot.KeyId = 2;
        Assert.Equal(CommandStatus.Ok, _world.Apply(new Change { OsdBooted = boot })[0].Status);
    }

    [Fact]
    public void Preparing_a_revocation_needs_its_confirmation_and_revokes_nothing()
    {
        AuthIssue prepare = new()
        {
            Certificate = new CertificateRecord { Entity = "osd.1", KeyId = 2 },
            KeepExisting = true,
            PreparesRevocation = true,
        };
        ResultAssert.Is(ErrorCode.ConfirmationRequired, _world.Command(new Command { AuthIssue = prepare }));

        prepare.Confirm = true;
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { AuthIssue = prepare }).Status);
        Assert.False(_world.Map.Revocations.IsRevoked("osd.1", generation: 0));
    }

    [Fact]
    public void A_full_list_of_certificates_does_not_prevent_preparing_their_revocation()
    {
        const int MaxValid = 1000;
        for (ulong keyId = 1; keyId <= MaxValid; keyId++)
        {
            Issue(Web, keyId, keepsExisting: true);
        }

        CertificateRecord certificate = new() { Entity = Web, KeyId = MaxValid + 1 };
        AuthIssue issue = new() { Certificate = certificate, KeepExisting = true };
        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Command(new Command { AuthIssue = issue }));
        issue.PreparesRevocation = true;
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { AuthIssue = issue }).Status);

        CreateToken(keepsOld: true);
        AuthRedeemToken redeem = new()
        {
            TokenHash = Hash,
            Entity = Web,
            Certificate = new CertificateRecord { KeyId = MaxValid + 2 },
        };
        ResultAssert.Is(ErrorCode.LimitExceeded, _world.Command(new Command { AuthRedeemToken = redeem }));

        JoinTokenEntry revoking = new() { TokenHash = ByteString.CopyFromUtf8(new string('r', 32)), Entity = Web };
        AuthCreateToken create = new() { Token = revoking, DurationMs = 1000 };
        _world.Command(new Command { AuthCreateToken = create });
        Assert.Equal(CommandStatus.Ok, _world.Command(new Command { AuthRedeemToken = redeem }).Status);

        // The list has not grown, and no certificate is valid without being listed.
        IEnumerable<CertificateRecord> listed = _world.State.Certificates.Of(Web);
        Assert.Equal(MaxValid, listed.Count(c => !_world.Map.Revocations.IsRevoked(Web, c.Generation, c.KeyId)));
        Assert.NotNull(_world.State.Certificates.Find(Web, redeem.Certificate.KeyId));
    }

    /// <summary>Registers a certificate, and returns its generation.</summary>
    private uint Issue(string entity, ulong keyId, bool keepsExisting)
    {
        AuthIssue issue = new()
        {
            Certificate = new CertificateRecord { Entity = entity, KeyId = keyId },
            KeepExisting = keepsExisting,
            Confirm = true,
        };
        ChangeResult result = _world.Command(new Command { AuthIssue = issue });
        Assert.Equal(CommandStatus.Ok, result.Status);
        return result.Generation;
    }

    [Fact]
    public void A_removed_OSD_leaves_no_options_to_the_next_OSD_with_its_ID()
    {
        foreach (string section in (string[])["osd", "osd.1", "osd.10"])
        {
            _world.Command(
                new Command
                {
                    ConfigSet = new ConfigSet
                    {
                        Section = section,
                        Name = "crush_location",
                        Value = "host=a",
                    },
                }
            );
        }

        _world.MarkDown(1);
        _world.Command(
            new Command
            {
                OsdRemove = new OsdRemove { Osd = 1, Confirm = true },
            }
        );
        Assert.Equal(["osd", "osd.10"], _world.State.Config.Keys.Select(static key => key.Section));
    }

    [Fact]
    public void A_second_revocation_in_the_same_epoch_revokes_what_the_first_allowed()
    {
        IReadOnlyList<ChangeResult> results = _world.Apply(_world.Change(Revoke(Web)), _world.Change(Revoke(Web)));
        Assert.True(_world.Map.Revocations.IsRevoked(Web, results[0].Generation));
        Assert.False(_world.Map.Revocations.IsRevoked(Web, results[1].Generation));
    }

    [Fact]
    public void Revoking_the_key_of_an_up_OSD_requires_confirmation_and_it_needs_a_new_key_to_boot()
    {
        Assert.Equal(CommandStatus.Refused, _world.Command(Revoke("osd.1")).Status);
        uint generation = _world.Command(Revoke("osd.1", confirm: true)).Generation;
        Assert.False(_world.Osd(1).Up);
        ResultAssert.Is(ErrorCode.CertificateRejected, Boot(1, generation - 1));
        Assert.Equal(CommandStatus.Ok, Boot(1, generation).Status);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_token_can_be_redeemed_once_and_only_for_its_own_entity(bool keepsOld)
    {
        CreateToken(keepsOld);
        Assert.False(_world.Map.Revocations.IsRevoked(Web, 0));
        Assert.Equal(CommandStatus.NotFound, Redeem("client.admin").Status);
        ChangeResult used = Redeem(Web);
        Assert.Equal(Web, used.RedeemedEntity);
        Assert.False(_world.Map.Revocations.IsRevoked(Web, used.Generation));
        Assert.Equal(!keepsOld, _world.Map.Revocations.IsRevoked(Web, 0));
        Assert.Equal(CommandStatus.NotFound, Redeem(Web).Status);
    }

    [Fact]
    public void A_token_is_invalid_after_it_expires_or_the_keys_of_its_entity_are_revoked()
    {
        CreateToken(keepsOld: true);
        _world.Command(Revoke(Web));
        Assert.Equal(CommandStatus.NotFound, Redeem(Web).Status);
        CreateToken(keepsOld: true);
        _world.NowMs += 1000;
        Assert.Equal(CommandStatus.NotFound, Redeem(Web).Status);
        Assert.Empty(_world.Map.Revocations.JoinTokens);
    }

    [Theory]
    [InlineData("nothing", true)]
    [InlineData("key", false)]
    [InlineData("capability", false)]
    public void A_token_is_invalid_after_its_creator_loses_its_key_or_capability(string revoked, bool isValid)
    {
        const string Deputy = "client.deputy";
        _world.Command(
            new Command
            {
                AuthAdd = new AuthAdd
                {
                    Entity = Deputy,
                    Caps = new() { Mon = "allow *" },
                },
            }
        );
        CreateToken(keepsOld: true, by: Deputy);
        if (revoked != "nothing")
        {
            _world.Command(
                revoked == "key"
                    ? Revoke(Deputy)
                    : new()
                    {
                        AuthCaps = new()
                        {
                            Entity = Deputy,
                            Caps = new() { Mon = "allow rw" },
                        },
                    }
            );
        }

        Assert.Equal(isValid, Redeem(Web).Status == CommandStatus.Ok);
    }

    [Fact]
    public void CA_rotation_steps_must_be_taken_in_order()
    {
        ByteString old = ByteString.CopyFromUtf8("old");
        ByteString next = ByteString.CopyFromUtf8("next");
        TrustedCaList[] steps =
        [
            new() { Current = old, Next = next },
            new() { Current = next, Previous = old },
            new() { Current = next },
        ];
        for (uint expected = 0; expected < steps.Length; expected++)
        {
            foreach (TrustedCaList step in steps.OrderBy(s => s == steps[expected]))
            {
                TrustedCaList requested = new(step) { Version = expected + 1 };
                ChangeResult result = _world.Command(
                    new Command { AuthSetTrustedCas = new AuthSetTrustedCas { TrustedCas = requested } }
                );
                Assert.Equal(step == steps[expected], result.Status == CommandStatus.Ok);
            }
        }
    }

    [Fact]
    public void A_CA_rotation_is_aborted_one_step_at_a_time()
    {
        ByteString old = ByteString.CopyFromUtf8("old");
        ByteString next = ByteString.CopyFromUtf8("next");
        bool TrySet(TrustedCaList list, bool abort)
        {
            list.Version = (_world.Map.Revocations.TrustedCas?.Version ?? 0) + 1;
            return _world
                    .Command(
                        new()
                        {
                            AuthSetTrustedCas = new() { TrustedCas = list, Abort = abort },
                        }
                    )
                    .Status == CommandStatus.Ok;
        }

        Assert.False(TrySet(new() { Current = old, Next = next }, abort: true));
        Assert.True(TrySet(new() { Current = old, Next = next }, abort: false));
        Assert.True(TrySet(new() { Current = next, Previous = old }, abort: false));
        Assert.False(TrySet(new() { Current = old }, abort: true));
        Assert.True(
            TrySet(
                new()
                {
                    Current = old,
                    Next = next,
                    NextHasIssued = true,
                },
                abort: true
            )
        );
        Assert.True(TrySet(new() { Current = old }, abort: true));
    }

    [Fact]
    public void A_single_certificate_is_revoked_without_the_others()
    {
        uint generation = Issue(1, keepsOld: false).Generation;
        Issue(2, keepsOld: true);
        ResultAssert.Is(
            ErrorCode.NotFound,
            _world.Command(
                new Command
                {
                    AuthRevokeOne = new() { Entity = Web, KeyId = 3 },
                }
            )
        );
        _world.Command(
            new Command
            {
                AuthRevokeOne = new() { Entity = Web, KeyId = 1 },
            }
        );

        MonitorState state = MonitorStateCodec.Decode(MonitorStateCodec.Encode(_world.State));
        Assert.Equal(
            [true, false],
            state.Certificates.Of(Web).Select(c => state.Map!.Revocations.IsRevoked(Web, c.Generation, c.KeyId))
        );
        Assert.NotNull(new ClientPermissions(Web, generation, keyId: 1).GetRevocationMessage(state.Map!));
        _world.Command(Revoke(Web));
        Assert.Empty(_world.Map.Revocations.Keys);
    }

    [Fact]
    public void A_single_token_is_revoked_without_the_certificates()
    {
        CreateToken(keepsOld: false);
        _world.Command(
            new Command
            {
                AuthRevokeOne = new() { Entity = Web, TokenId = _world.Map.Revocations.JoinTokens[0].GetId() },
            }
        );
        Assert.Equal(CommandStatus.NotFound, Redeem(Web).Status);
        Assert.False(_world.Map.Revocations.IsRevoked(Web, 0));
    }

    [Fact]
    public void Revoking_a_token_also_revokes_another_that_has_the_same_ID()
    {
        CreateToken(keepsOld: false);
        Maps.Wire.JoinTokenEntry first = _world.Map.Revocations.JoinTokens[0];
        byte[] twinHash = first.TokenHash.ToByteArray();
        twinHash[^1]++;
        AuthCreateToken twin = new()
        {
            Token = new() { Entity = Web, TokenHash = Google.Protobuf.ByteString.CopyFrom(twinHash) },
            DurationMs = 60_000,
        };
        _world.Command(new Command { AuthCreateToken = twin });
        Assert.Equal([first.GetId(), first.GetId()], _world.Map.Revocations.JoinTokens.Select(static t => t.GetId()));

        AuthRevokeOne revoke = new() { Entity = Web, TokenId = first.GetId() };
        _world.Command(new Command { AuthRevokeOne = revoke });

        Assert.Empty(_world.Map.Revocations.JoinTokens);
    }

    [Fact]
    public void An_oversized_record_of_a_certificate_is_refused()
    {
        CertificateRecord record = new()
        {
            Entity = Web,
            KeyId = 1,
            Address = new string('x', 2000),
        };

        ChangeResult issue = _world.Command(new Command { AuthIssue = new() { Certificate = record } });
        ChangeResult renewal = _world.Command(new Command { AuthRenew = new() { Certificate = record } });

        ErrorAssert.Mentions(issue.Message, "must not be larger");
        ErrorAssert.Mentions(renewal.Message, "must not be larger");
        Assert.Empty(_world.State.Certificates.Of(Web));
    }

    [Fact]
    public void Only_the_latest_revoked_certificates_stay_listed()
    {
        for (ulong key = 1; key <= 30; key++)
        {
            Issue(key, keepsOld: false);
        }

        Assert.Equal(22UL, _world.State.Certificates.Of(Web)[0].KeyId);
    }

    [Fact]
    public void A_revocation_covers_a_certificate_with_an_absurd_generation()
    {
        _world.Command(Revoke(Web));
        Assert.NotNull(new ClientPermissions(Web, uint.MaxValue, keyId: 1).GetRevocationMessage(_world.Map));
    }

    [Fact]
    public void A_password_in_a_logged_command_can_be_neither_read_nor_searched_for()
    {
        const string Url = "http://me:hunter2@host/?key=hunter2";
        Change change = _world.Change(
            new Command
            {
                ConfigSet = new()
                {
                    Section = "osd",
                    Name = "osd_trace_endpoint",
                    Value = Url,
                },
            }
        );
        _world.Apply(change);
        Assert.Single(_world.State.Log.Find(new() { Text = "http://***@host/?***" }));
        Assert.Empty(_world.State.Log.Find(new() { Text = "hunter" }));
        Assert.DoesNotContain(_world.Events, static e => e.Message.Contains("hunter", StringComparison.Ordinal));
    }

    [Fact]
    public void A_token_in_place_of_a_name_is_refused_and_not_logged()
    {
        string secret = new('s', 100);
        Command remove = new() { AuthRemove = new() { Entity = $"cairn1.{secret}" } };
        ChangeResult result = _world.Command(remove);
        Assert.Equal(ErrorCode.InvalidName, result.Code);
        Assert.DoesNotContain(
            "sss",
            result.Message + Records.CommandFormatter.Format(remove, _world.State),
            StringComparison.Ordinal
        );
    }

    private ChangeResult Issue(ulong keyId, bool keepsOld) =>
        _world.Command(
            new Command
            {
                AuthIssue = new()
                {
                    Certificate = new() { Entity = Web, KeyId = keyId },
                    KeepExisting = keepsOld,
                },
            }
        );

    private static Command Revoke(string entity, bool confirm = false) =>
        new()
        {
            AuthRevoke = new AuthRevoke { Entity = entity, Confirm = confirm },
        };

    [Theory]
    [InlineData("nothing")]
    [InlineData("rm")]
    [InlineData("revoke")]
    [InlineData("caps")]
    public void A_token_ends_with_the_rights_of_the_gateway_that_created_it(string change)
    {
        const string Gateway = "client.gateway";
        const string ActsForAdmin = "profile gateway user=client.admin";
        Assert.Null(
            _world
                .Command(
                    new Command
                    {
                        AuthAdd = new()
                        {
                            Entity = Gateway,
                            Caps = new() { Mon = $"{ActsForAdmin}, profile gateway-admin user=client.admin" },
                        },
                    }
                )
                .Code
        );
        CreateToken(keepsOld: true, by: "client.admin", via: Gateway);
        _world.Command(
            change switch
            {
                "rm" => new Command { AuthRemove = new() { Entity = Gateway } },
                "revoke" => new Command { AuthRevoke = new() { Entity = Gateway } },
                "caps" => new Command
                {
                    AuthCaps = new()
                    {
                        Entity = Gateway,
                        Caps = new() { Mon = ActsForAdmin },
                    },
                },
                _ => new Command { ChangeFlags = new() { Set = { "noout" } } },
            }
        );
        Assert.Equal(change == "nothing" ? null : ErrorCode.TokenInvalid, Redeem(Web).Code);
    }

    private ChangeResult Boot(int osd, uint generation = 0)
    {
        OsdBooted boot = World.CreateBoot(osd, incarnation: (ulong)_world.Log.Count);
        boot.Generation = generation;
        return _world.Apply(new Change { OsdBooted = boot })[0];
    }

    [Fact]
    public void Removing_a_client_that_has_no_capabilities_also_revokes_its_certificates_and_tokens()
    {
        CreateToken(keepsOld: true);
        uint issued = _world.Map.GetNextCertGeneration(Web);

        _world.Command(new Command { AuthRemove = new() { Entity = Web } });

        Assert.True(_world.Map.Revocations.IsRevoked(Web, issued));
        Assert.Equal(ErrorCode.TokenInvalid, Redeem(Web).Code);
    }

    [Fact]
    public void A_client_that_is_not_an_administrator_cannot_use_up_the_join_tokens()
    {
        ChangeResult Create(string by, int number)
        {
            ByteString hash = ByteString.CopyFromUtf8($"{number:d32}");
            JoinTokenEntry token = new()
            {
                TokenHash = hash,
                Entity = Web,
                KeepExisting = true,
                CreatedBy = by,
            };
            return _world.Command(
                new Command
                {
                    AuthCreateToken = new() { Token = token, DurationMs = 60_000 },
                }
            );
        }

        Assert.Contains(Enumerable.Range(0, 1000), i => Create("client.host1", i).Code == ErrorCode.LimitExceeded);
        Assert.Equal(CommandStatus.Ok, Create("client.host2", 1000).Status);
        Assert.All(Enumerable.Range(2000, 500), i =>
            Assert.Equal(CommandStatus.Ok, Create(ClientCaps.Administrator, i).Status)
        );
    }

    private void CreateToken(bool keepsOld, string by = "", string via = "") =>
        _world.Command(
            new Command
            {
                AuthCreateToken = new()
                {
                    Token = new JoinTokenEntry
                    {
                        TokenHash = Hash,
                        Entity = Web,
                        KeepExisting = keepsOld,
                        CreatedBy = by,
                        Via = via,
                    },
                    DurationMs = 1000,
                },
            }
        );

    private ChangeResult Redeem(string entity) =>
        _world.Command(
            new Command
            {
                AuthRedeemToken = new AuthRedeemToken { TokenHash = Hash, Entity = entity },
            }
        );
}
