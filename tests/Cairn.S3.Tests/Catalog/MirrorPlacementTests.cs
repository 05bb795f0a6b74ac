using Cairn.Buckets.Catalog;
using Cairn.Maps;

namespace Cairn.S3.Tests.Catalog;

public sealed class MirrorPlacementTests
{
    [Fact]
    public void One_PG_stops_no_read_from_two_PGs_on_and_only_that_of_the_catalog_stops_changes_from_four_on()
    {
        for (uint pgNum = 2; pgNum <= 4096; pgNum++)
        {
            uint catalog = GetPg(S3Catalog.ObjectName, pgNum);
            uint[] mirrors = [.. CatalogMirrors.Names.Select(name => GetPg(name, pgNum))];

            Assert.True(mirrors.Count(pg => pg != catalog) >= 2, $"reads with {pgNum} PGs");
            Assert.True(pgNum < 4 || mirrors.Distinct().Count() == mirrors.Length, $"changes with {pgNum} PGs");
            Assert.True(pgNum < 8 || !mirrors.Contains(catalog), $"the catalog's PG among {pgNum}");
        }
    }

    private static uint GetPg(string name, uint pgNum) =>
        ObjectHash.StableMod(ObjectHash.Compute(nspace: "", name), pgNum, ObjectHash.GetPgNumMask(pgNum));
}
