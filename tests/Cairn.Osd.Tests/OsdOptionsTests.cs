using Cairn.Hosting.Options;
using Cairn.Pg;

namespace Cairn.Osd.Tests;

public sealed class OsdOptionsTests
{
    /// <summary>They stand where `cairn config help` finds them, and where the PG core's tests and the simulator take them from.</summary>
    [Fact]
    public void Defaults_are_the_same_in_the_configuration_and_in_the_core() => Assert.Equal(new PgOptions(), From().Pg);

    [Theory]
    [InlineData(3, 1, 1, 3)]
    [InlineData(8, 2, 2, 4)]
    [InlineData(3, 2, 2, 1)]
    [InlineData(3, 10, 3, 1)]
    public void All_PGs_together_recover_no_more_objects_than_the_OSD_may(int active, int backfills, int pgs, int objects)
    {
        OsdOptions options = From(("osd_recovery_max_active", $"{active}"), ("osd_max_backfills", $"{backfills}"));
        Assert.Equal((pgs, objects), (options.BackfillsMax, options.Pg.RecoveryMaxActive));
    }

    [Fact]
    public void Limits_of_clients_are_those_set()
    {
        OsdOptions options = From(("osd_max_object_size", "1MiB"), ("osd_max_write_size", "64KiB"), ("osd_max_object_name_len", "100"));
        Assert.Equal(
            (1ul << 20, 64 << 10, 100),
            (options.Pg.Limits.ObjectBytesMax, options.Pg.Limits.OperationBytesMax, options.Pg.Limits.NameBytesMax));
    }

    private static OsdOptions From(params (string Name, string Value)[] set) => OsdOptions.From(
        KnownOptions.LoadConfig(
            null, "osd.0", [new("fsid", Guid.Empty.ToString()), .. set.Select(static s => KeyValuePair.Create(s.Name, s.Value))]),
        id: 0);
}
