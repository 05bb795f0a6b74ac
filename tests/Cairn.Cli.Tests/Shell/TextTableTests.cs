using Cairn.Cli.Shell;

namespace Cairn.Cli.Tests.Shell;

public sealed class TextTableTests
{
    [Fact]
    public void Columns_fit_their_widest_cell_and_numbers_are_right_aligned()
    {
        TextTable table = new TextTable("NAME", "SIZE").AlignRight(1);
        table.AddRow("a", "5");
        table.AddRow("longer", "12345");
        StringWriter output = new() { NewLine = "\n" };
        table.Write(output);
        Assert.Equal("NAME     SIZE\na           5\nlonger  12345\n", output.ToString());
    }

    [Fact]
    public void An_empty_cell_prints_as_a_dash_so_that_columns_can_be_counted()
    {
        TextTable table = new("A", "B", "C");
        table.AddRow("1", "", "3");
        StringWriter output = new() { NewLine = "\n" };
        table.Write(output);
        Assert.Equal("A  B  C\n1  -  3\n", output.ToString());
    }

    [Fact]
    public void A_row_with_the_wrong_number_of_cells_is_rejected() =>
        Assert.Throws<ArgumentException>(() => new TextTable("A", "B").AddRow("1"));
}
