//! Shortens the symbol names of a Rust program: `roo-symbols INPUT OUTPUT`.
//!
//! A mangled name spells out every type argument, which takes a sixth of Roo's binary. A profile needs only the function's path,
//! such as `<roo_proxy::net::Stream as tokio::io::AsyncRead>::poll_read`. Copies of a generic function then share one name.
//!
//! The new string table is appended to the file. `misc/build/shrink.sh` then runs `objcopy`, which drops the old table and stores
//! equal names once.

use anyhow::{Context, Error, Result, bail};
use object::elf::{FileHeader64, SHT_SYMTAB, SectionHeader64};
use object::read::elf::{FileHeader, SectionHeader};
use object::{LittleEndian, pod};

fn main() -> Result<()> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [input, output] = arguments.as_slice() else { bail!("usage: roo-symbols INPUT OUTPUT") };

    let program = std::fs::read(input).with_context(|| format!("cannot read {input}"))?;
    let shortened = shorten(&program).with_context(|| format!("{input} is no 64-bit little-endian ELF file"))?;

    // The copy has the input's permissions.
    std::fs::copy(input, output).with_context(|| format!("cannot write {output}"))?;
    std::fs::write(output, shortened).with_context(|| format!("cannot write {output}"))
}

fn shorten(program: &[u8]) -> Result<Vec<u8>> {
    let header = FileHeader64::<LittleEndian>::parse(program).map_err(Error::msg)?;
    let sections = header.sections(LittleEndian, program).map_err(Error::msg)?;
    let table = sections.symbols(LittleEndian, program, SHT_SYMTAB).map_err(Error::msg)?;
    if table.is_empty() {
        return Ok(program.to_vec());
    }

    let mut symbols = table.symbols().to_vec();
    let mut names = Vec::new();
    for symbol in &mut symbols {
        let name = table.symbol_name(LittleEndian, symbol).map_err(Error::msg)?;
        symbol.st_name.set(LittleEndian, names.len().try_into()?);
        match rustc_demangle::try_demangle(str::from_utf8(name)?) {
            Ok(path) => names.extend(without_type_arguments(&format!("{path:#}")).bytes()),
            // A function of a C library.
            Err(_) => names.extend(name),
        }
        names.push(0);
    }

    let mut names_section = *sections.section(table.string_section()).map_err(Error::msg)?;
    names_section.sh_offset.set(LittleEndian, program.len().try_into()?);
    names_section.sh_size.set(LittleEndian, names.len().try_into()?);

    let symbols_offset = sections.section(table.section()).map_err(Error::msg)?.sh_offset(LittleEndian);
    let headers_offset = usize::try_from(header.e_shoff(LittleEndian))?;
    let header_offset = headers_offset + table.string_section().0 * size_of::<SectionHeader64<LittleEndian>>();

    let mut shortened = [program, &names].concat();
    overwrite(&mut shortened, symbols_offset.try_into()?, pod::bytes_of_slice(&symbols));
    overwrite(&mut shortened, header_offset, pod::bytes_of(&names_section));
    Ok(shortened)
}

fn overwrite(file: &mut [u8], offset: usize, bytes: &[u8]) {
    file[offset..][..bytes.len()].copy_from_slice(bytes);
}

/// Turns `<a::B<C> as d::E<F>>::g::<H>` into `<a::B as d::E>::g`.
///
/// A `<` after a name or after `::` starts type arguments. Any other starts the type that a method belongs to.
fn without_type_arguments(path: &str) -> String {
    let mut short = String::new();
    let mut depth = 0;
    let mut previous = ' ';
    for letter in path.chars() {
        match letter {
            '<' if depth > 0 || previous.is_alphanumeric() || matches!(previous, '_' | ':') => {
                short.truncate(short.trim_end_matches(':').len());
                depth += 1;
            }
            // The arrow of `fn() -> T` closes nothing.
            '>' if depth > 0 && previous != '-' => depth -= 1,
            _ if depth == 0 => short.push(letter),
            _ => {}
        }
        previous = letter;
    }
    short
}
