using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ExportNameTests
{
    [Theory]
    [InlineData("vms/db", "db", false, null)]
    [InlineData("vms/db:shared", "db", true, null)]
    [InlineData("vms/db@monday:guest=vm-1_a.b", "db@monday", false, "vm-1_a.b")]
    [InlineData("vms/db@14:00+01", "db@14:00+01", false, null)]
    [InlineData("vms/db@14:00:30:guest=a", "db@14:00:30", false, "a")]
    [InlineData("vms/db:shared:guest=a", "db", true, "a")]
    [InlineData("vms/db:guest=a:shared", "db", true, "a")]
    public void An_export_name_is_a_volume_with_options(string name, string volume, bool isShared, string? guest)
    {
        ExportName? parsed = ExportName.Parse(name);

        Assert.Equal(new ExportName("vms", volume, isShared, guest), parsed);
        Assert.Equal($"vms/{volume}", parsed.ToString());
    }

    [Theory]
    [InlineData("vms")]
    [InlineData("/db")]
    [InlineData(":shared")]
    [InlineData("vms/:shared")]
    [InlineData("vms/db:")]
    [InlineData("vms/db:unknown:shared")]
    [InlineData("vms/db:serial=")]
    [InlineData("vms/db:serial=0123456789abcdef0123:serial=0123456789abcdef0124")]
    [InlineData("vms/db:guest=a:incoming")]
    [InlineData("vms/db:guest=a:incoming=")]
    [InlineData("vms/db:guest=a:incoming=1:incoming=2")]
    [InlineData("vms/db:guest=")]
    [InlineData("vms/db:guest=a:guest=b")]
    [InlineData("vms/db:guest=a (10.0.0.1)")]
    public void A_malformed_name_is_refused(string name) => Assert.Null(ExportName.Parse(name));

    [Fact]
    public void The_name_of_a_guest_has_at_most_64_characters()
    {
        string longest = "vms/db:guest=" + new string('a', 64);

        Assert.NotNull(ExportName.Parse(longest));
        Assert.Null(ExportName.Parse(longest + "a"));
    }
}
