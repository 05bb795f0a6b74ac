using Cairn.Common;

namespace Cairn.Messaging.Tests.Configuration;

/// <summary>Tests that a certificate cannot have the name of an OSD that the monitors could not revoke.</summary>
public sealed class EntityNameTests
{
    [Theory]
    [InlineData("osd.0", true)]
    [InlineData("osd.999999999", true)]
    [InlineData("osd.1000000000", false)]
    [InlineData("osd.07", false)]
    public void The_ID_of_an_OSD_is_a_canonical_number_of_at_most_nine_digits(string name, bool isValid) =>
        Assert.Equal(isValid, EntityName.TryParse(name, out _));
}
