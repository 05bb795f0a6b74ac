using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Volumes;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class OpenVolumeRevocationTests
{
    [Fact]
    public void Revoking_a_client_that_has_volumes_open_requires_confirmation()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        ChangeResult Revoke(bool confirm) =>
            world.World.Command(
                new Command
                {
                    AuthRevoke = new() { Entity = host.Entity, Confirm = confirm },
                }
            );
        ChangeResult CreateToken(bool keepsOld)
        {
            JoinTokenEntry token = new()
            {
                TokenHash = ByteString.CopyFrom(new byte[32]),
                Entity = host.Entity,
                KeepExisting = keepsOld,
            };
            return world.World.Command(
                new Command
                {
                    AuthCreateToken = new() { Token = token, DurationMs = 1000 },
                }
            );
        }

        Command remove = new() { AuthRemove = new() { Entity = host.Entity } };
        CatalogWorld.Ok(Revoke(confirm: false));
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Open("db", host, writable: false));
        Assert.All(
            [Revoke(confirm: false), CreateToken(keepsOld: false), world.World.Command(remove)],
            static refusal =>
                ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "vms/db on host1")
        );
        CatalogWorld.Ok(CreateToken(keepsOld: true));
        CatalogWorld.Ok(Revoke(confirm: true));
    }

    [Theory]
    [InlineData("profile volumes pool=gold", "profile volumes pool=gold", true)]
    [InlineData("profile volumes pool=vms", "profile volumes pool=gold", true)]
    [InlineData("profile volumes-read-only pool=vms", "profile volumes pool=vms", true)]
    [InlineData("profile volumes pool=vms", "profile volumes-read-only pool=vms", true)]
    [InlineData("profile volumes pool=vms, profile volumes pool=gold", "allow rw", false)]
    public void New_capabilities_that_take_an_open_volume_from_a_client_require_confirmation(
        string mon,
        string osd,
        bool losesAccess
    )
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        ChangeResult SetCaps(bool confirm) =>
            world.World.Command(
                new Command
                {
                    AuthCaps = new()
                    {
                        Entity = host.Entity,
                        Caps = new() { Mon = mon, Osd = osd },
                        Confirm = confirm,
                    },
                }
            );
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Open("db", host));

        ChangeResult result = SetCaps(confirm: false);

        Assert.Equal(
            losesAccess,
            result.Code == ErrorCode.ConfirmationRequired && result.Message.Contains("vms/db on host1")
        );
        CatalogWorld.Ok(SetCaps(confirm: losesAccess));
    }

    [Theory]
    [InlineData("client.host1", FeatureLevel.Release02, true)]
    [InlineData("client.host1:7", FeatureLevel.Release02, true)]
    [InlineData("client.host1:007", FeatureLevel.Release02, true)]
    [InlineData("client.host1:8", FeatureLevel.Release02, false)]
    [InlineData("client.host", FeatureLevel.Release02, false)]
    [InlineData("client.host1", FeatureLevel.Oldest, false)]
    public void Blocklisting_a_process_that_has_a_volume_open_requires_confirmation(
        string entry,
        uint level,
        bool needsConfirmation
    )
    {
        CatalogWorld world = new(CatalogWorld.CreateCluster(level));
        Caller host = world.AddClient("host1", "profile volumes pool=vms") with { Id = 7 };
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Open("db", host));

        ChangeResult result = world.World.Command(new Command { BlocklistAdd = new() { Entity = entry } });

        Assert.Equal(needsConfirmation, !world.World.Map.Blocklist.ContainsKey(entry));
        if (needsConfirmation)
        {
            ErrorAssert.Is(ErrorCode.ConfirmationRequired, result.Code, result.Message, "vms/db on host1");
            BlocklistAdd confirmed = new() { Entity = entry, Confirm = true };
            CatalogWorld.Ok(world.World.Command(new Command { BlocklistAdd = confirmed }));
        }
    }

    [Fact]
    public void An_open_clone_needs_its_parent_and_both_pool_names()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms, profile volumes-read-only pool=gold");
        Capabilities vmsOnly = new() { Mon = "profile volumes pool=vms", Osd = "profile volumes pool=vms" };
        Command Rename(string pool, bool confirm = false) =>
            new()
            {
                PoolRename = new()
                {
                    Name = pool,
                    NewName = "x",
                    Confirm = confirm,
                },
            };
        CatalogWorld.Ok(world.Create("gold/base"));
        CatalogWorld.Ok(world.Snapshot("gold/base", "s"));
        CatalogWorld.Ok(world.Clone("gold/base", "s", "db"));
        CatalogWorld.Ok(world.Open("db", host));

        Command[] commands =
        [
            new()
            {
                AuthCaps = new() { Entity = host.Entity, Caps = vmsOnly },
            },
            Rename("gold"),
            Rename("vms"),
        ];
        foreach (Command command in commands)
        {
            ChangeResult refusal = world.World.Command(command);
            ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "vms/db on host1");
        }

        CatalogWorld.Ok(world.World.Command(Rename("vms", confirm: true)));
    }

    [Fact]
    public void An_open_snapshot_from_before_a_clone_was_flattened_still_needs_the_parent()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms, profile volumes-read-only pool=gold");
        CatalogWorld.Ok(world.Create("gold/base"));
        CatalogWorld.Ok(world.Snapshot("gold/base", "s"));
        CatalogWorld.Ok(world.Clone("gold/base", "s", "db"));
        CatalogWorld.Ok(world.Snapshot("db", "old"));
        CatalogWorld.Ok(world.Begin("db", VolumeJobKind.Flatten));
        CatalogWorld.Ok(world.Finish(world["db"]));
        CatalogWorld.Ok(world.Open("db", host, writable: false, snapshot: "old"));

        ChangeResult refusal = world.World.Command(
            new Command
            {
                PoolRename = new() { Name = "gold", NewName = "x" },
            }
        );

        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "vms/db on host1");
    }

    [Fact]
    public void Adding_the_administrator_does_not_replace_its_implicit_capabilities()
    {
        World world = new CatalogWorld().World;
        AuthAdd add = new()
        {
            Entity = Caller.Admin.Entity,
            Caps = new() { Mon = "allow *", Osd = "allow r" },
        };
        Assert.Equal(CommandStatus.Exists, world.Command(new Command { AuthAdd = add }).Status);
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void The_old_CA_is_not_removed_while_a_client_with_an_open_volume_depends_on_it(bool renews)
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        ByteString old = ByteString.CopyFrom(1);
        ByteString next = ByteString.CopyFrom(2);
        CertificateRecord IssuedBy(ulong ca) =>
            new()
            {
                Entity = host.Entity,
                KeyId = 7,
                IssuerKeyId = ca,
                ExpiresUnixMs = long.MaxValue,
            };
        ChangeResult Trust(TrustedCaList list, bool confirm = false) =>
            world.World.Command(
                new Command
                {
                    AuthSetTrustedCas = new()
                    {
                        TrustedCas = list,
                        CurrentKeyId = list.Current[0],
                        Confirm = confirm,
                    },
                }
            );
        CatalogWorld.Ok(world.World.Command(new Command { AuthIssue = new() { Certificate = IssuedBy(1) } }));
        CatalogWorld.Ok(world.Create("db"));
        CatalogWorld.Ok(world.Open("db", host));
        CatalogWorld.Ok(
            Trust(
                new()
                {
                    Version = 1,
                    Current = old,
                    Next = next,
                }
            )
        );
        CatalogWorld.Ok(
            Trust(
                new()
                {
                    Version = 2,
                    Current = next,
                    Previous = old,
                }
            )
        );

        ChangeResult refusal = Trust(new() { Version = 3, Current = next });

        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "vms/db on host1");
        CatalogWorld.Ok(
            world.World.Command(new Command { AuthRenew = new() { Certificate = IssuedBy(renews ? 2ul : 1) } })
        );
        ChangeResult lastStep = Trust(new() { Version = 3, Current = next }, confirm: !renews);
        CatalogWorld.Ok(lastStep);
        Assert.Equal(!renews, lastStep.Message.Contains(host.Entity, StringComparison.Ordinal));
    }

    [Fact]
    public void Each_step_of_a_CA_rotation_names_an_idle_client_that_has_not_renewed_its_certificate()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        CertificateRecord idle = new()
        {
            Entity = host.Entity,
            KeyId = 7,
            IssuerKeyId = 1,
            ExpiresUnixMs = long.MaxValue,
        };
        CatalogWorld.Ok(world.World.Command(new Command { AuthIssue = new() { Certificate = idle } }));
        ByteString old = ByteString.CopyFrom(1);
        ByteString next = ByteString.CopyFrom(2);
        TrustedCaList[] steps =
        [
            new()
            {
                Version = 1,
                Current = old,
                Next = next,
            },
            new()
            {
                Version = 2,
                Current = next,
                Previous = old,
            },
            new() { Version = 3, Current = next },
        ];

        foreach (TrustedCaList step in steps)
        {
            AuthSetTrustedCas command = new() { TrustedCas = step, CurrentKeyId = step.Current[0] };
            ChangeResult result = world.World.Command(new Command { AuthSetTrustedCas = command });
            CatalogWorld.Ok(result);
            ErrorAssert.Mentions(result.Message, host.Entity);
        }
    }

    [Fact]
    public void A_writer_in_a_pool_without_a_catalog_counts_although_it_has_no_handle()
    {
        CatalogWorld world = new();
        Caller host = world.AddClient("host1", "profile volumes pool=vms");
        CatalogWorld.Ok(world.Create("db"));
        VolumeKey key = world["db"].Key;
        world.World.State = world.World.State with { Volumes = VolumeCatalog.Empty };
        CatalogWorld.Ok(world.World.Command(world.CreateNamespaceAcquire(key, host)));

        ChangeResult refusal = world.World.Command(new Command { AuthRevoke = new() { Entity = host.Entity } });

        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "a volume of vms on host1");
    }

    [Fact]
    public void Revoking_the_administrator_requires_confirmation_although_no_volume_is_known_to_be_open()
    {
        World world = new CatalogWorld().World;
        CertificateRecord certificate = new() { Entity = Caller.Admin.Entity, KeyId = 1 };
        ChangeResult Issue(bool keepsOld = false, bool confirm = false) =>
            world.Command(
                new Command
                {
                    AuthIssue = new()
                    {
                        Certificate = certificate,
                        KeepExisting = keepsOld,
                        Confirm = confirm,
                    },
                }
            );

        ChangeResult refusal = Issue();

        ErrorAssert.Is(ErrorCode.ConfirmationRequired, refusal.Code, refusal.Message, "--keep-old");
        CatalogWorld.Ok(Issue(keepsOld: true));
        CatalogWorld.Ok(Issue(confirm: true));
    }
}
