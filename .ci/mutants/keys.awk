# Reads the names of mutants, and prints each with a tab and a key that stays the same if its line moves.
# A name is `FILE:LINE:COLUMN: CHANGE`, and a key is `FILE: CHANGE @ REST OF THE LINE`. Equal keys get numbers.
{
    split($0, place, ":")
    if (file != place[1]) {
        file = place[1]
        for (count = 1; (getline lines[count] <file) > 0; count++) continue
        close(file)
    }
    key = file ":" substr($0, index($0, " ")) " @ " substr(lines[place[2]], place[3])
    print $0 "\t" key (seen[key]++ ? " (" seen[key] ")" : "")
}
