using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed class TextTableTests
{
    [Fact]
    public void Columns_fit_their_widest_cell_and_numbers_are_right_aligned() =>
        Assert.Equal(
            ["NAME     SIZE", "a           5", "longer  12345"],
            TextTable.Format("NAME|>SIZE", [("a", 5), ("longer", 12345)], static row => [row.Item1, row.Item2])
        );

    [Fact]
    public void An_empty_cell_prints_as_a_dash_so_that_columns_can_be_counted() =>
        Assert.Equal(["A  B  C", "1  -  3"], TextTable.Format("A|B|C", [1], static n => [n, "", "3"]));

    [Fact]
    public void A_row_with_the_wrong_number_of_cells_is_rejected() =>
        Assert.Throws<ArgumentException>(() => TextTable.Format("A|B", [1], static n => [n]));
}
